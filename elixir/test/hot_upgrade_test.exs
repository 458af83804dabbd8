defmodule HotUpgradeTest do
  @moduledoc "Real releases and `release_handler`. Release 2 upgrades the application, and release 3 the package."
  use ExUnit.Case
  import TestNode

  @moduletag :real
  # Each release, with its versions of the application and of the package.
  @releases [{~c"1", ~c"1", ~c"1"}, {~c"2", ~c"2", ~c"1"}, {~c"3", ~c"2", ~c"2"}]
  @shop """
  -module(shop).
  -export([start/2, stop/1, init/1]).
  start(_, _) -> supervisor:start_link(shop, []).
  stop(_) -> ok.
  init([]) -> {ok, {\#{}, [cluster_host:child_spec(application:get_all_env(shop))]}}.
  """

  test "disconnect_after and the members survive upgrades and a downgrade" do
    root = Path.join(System.tmp_dir!(), "releases")
    names = for name <- ~w(a b), do: "#{name}#{System.unique_integer([:positive])}@127.0.0.1"
    topologies = [shop: [strategy: "epmd", config: [hosts: names]]]
    options = [failure_detector: [disconnect_after: 0], topologies: topologies]
    build(root, options)
    b = start_clustered(List.last(names), options)
    a = start(List.first(names), paths: [], arguments: ~w(-boot #{root}/1/start -config #{root}/1/sys))
    wait_until(fn -> call(b, ClusterHost, :explain, [a.name]) =~ "  alive at" end)
    wait_until(fn -> List.keymember?(call(a, :application, :which_applications, []), :shop, 0) end)
    :ok = call(a, :cluster_host, :set_attributes, [[role: :api]])
    server = call(a, :erlang, :whereis, [:cluster_host])
    follow(b)

    for {version, _, _} = release <- tl(@releases) do
      file = ~c"#{root}/#{version}/start.rel"
      {:ok, _} = call(a, :release_handler, :set_unpacked, [file, libraries(root, release)])
    end

    for {version, package} <- [{~c"2", 1}, {~c"3", 2}, {~c"2", 1}] do
      assert {:ok, _, _} = call(a, :release_handler, :install_release, [version])
      :ok = call(a, :release_handler, :make_permanent, [version])
      wait_until(fn -> call(a, :application, :get_env, [:kernel, :dist_auto_connect]) == {:ok, :once} end)

      wait_until(fn ->
        inspect(File.read("/proc/#{daemon(a)}/cmdline"), binaries: :as_strings) =~
          "cluster_host-#{package}/priv"
      end)

      for module <- modules(), do: wait_until(fn -> call(a, :code, :soft_purge, [module]) end)

      for node <- [a, b],
          do: wait_until(fn -> call(node, :cluster_host, :disconnect_status, []).status == :in_effect end)
    end

    # Without a new version, the daemon runs on. It reports a node as frozen after 5 s without a keep-alive.
    for _ <- 1..2, module <- modules(), do: {:module, _} = call(a, :c, :l, [module])
    Process.sleep(7_000)
    assert call(a, :erlang, :whereis, [:cluster_host]) == server
    refute {:node_down, a.name} in events(b)
    assert [%{attributes: %{"role" => "api"}}, _] = call(b, ClusterHost, :members, [])
  end

  defp sources, do: Path.wildcard("src/*.erl")
  defp modules, do: for(path <- sources(), do: String.to_atom(Path.basename(path, ".erl")))

  defp libraries(root, {_, shop, package}),
    do: [{:cluster_host, package, ~c"#{root}/lib"}, {:shop, shop, ~c"#{root}/lib"}]

  defp build(root, options) do
    package = Enum.zip(modules(), Enum.map(sources(), &File.read!/1))

    for version <- [~c"1", ~c"2"] do
      build_application(root, {:shop, version, :shop}, shop: @shop)
      build_application(root, {:cluster_host, version, :cluster_host_app}, package)
      File.ln_s!(Application.app_dir(:cluster_host, "priv"), "#{root}/lib/cluster_host-#{version}/priv")
    end

    # Mix removes SASL from the code path of the tests.
    builder = start("builder", paths: [], distributed: false)
    call(builder, :application, :load, [:sasl])

    otp =
      for app <- [:kernel, :stdlib, :sasl],
          do: {app, elem(call(builder, :application, :get_key, [app, :vsn]), 1)}

    for {version, shop, package} <- @releases do
      name = ~c"#{root}/#{version}/start"
      erts = {:erts, :erlang.system_info(:version)}
      write("#{name}.rel", {:release, {~c"shop", version}, erts, otp ++ [cluster_host: package, shop: shop]})
      write("#{root}/#{version}/sys.config", sasl: [releases_dir: ~c"#{root}"], shop: options)
      settings = [:silent, path: [~c"#{root}/lib/*/ebin"], outdir: ~c"#{root}/#{version}"]
      {:ok, _, _} = call(builder, :systools, :make_script, [name, [:local | settings]])
      earlier = for {other, _, _} <- @releases, other < version, do: ~c"#{root}/#{other}/start"
      {:ok, _, _, _} = call(builder, :systools, :make_relup, [name, earlier, earlier, settings])
    end

    first = [:code.root_dir(), ~c"#{root}", ~c"#{root}/1/start.rel", libraries(root, hd(@releases))]
    :ok = call(builder, :release_handler, :create_RELEASES, first)
  end

  # Each module differs between the versions. The instructions are those of the Appup Cookbook.
  defp build_application(root, {name, version, start}, sources) do
    ebin = "#{root}/lib/#{name}-#{version}/ebin"
    modules = Keyword.keys(sources)
    keys = [vsn: version, description: ~c"", modules: modules, registered: [], mod: {start, []}]
    write("#{ebin}/#{name}.app", {:application, name, [applications: [:kernel, :stdlib]] ++ keys})

    for {module, source} <- sources do
      File.write!("#{ebin}/#{module}.erl", source <> "version_#{version}() -> ok.\n")
      {:ok, _} = :compile.file(~c"#{ebin}/#{module}", [:export_all, outdir: ~c"#{ebin}"])
    end

    steps = [{~c"1", Enum.map(modules, &instruction/1)}]
    write("#{ebin}/#{name}.appup", {version, steps, steps})
  end

  defp instruction(:cluster_host), do: {:update, :cluster_host, {:advanced, []}, [:cluster_host_endpoints]}
  defp instruction(module) when module in [:shop, :cluster_host_instance], do: {:update, module, :supervisor}
  defp instruction(module), do: {:load_module, module}

  defp write(path, term) do
    File.mkdir_p!(Path.dirname(path))
    File.write!(path, :io_lib.format(~c"~p.~n", [term]))
  end
end
