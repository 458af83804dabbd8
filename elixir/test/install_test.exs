defmodule InstallTest do
  @moduledoc "The package for Hex, which `scripts/elixir-package.sh` of the repository in `GUIDE_SOURCE` creates."
  use ExUnit.Case

  @compile {:no_warn_undefined, [:public_key, :ssl]}
  @platforms ~w(x86_64-linux aarch64-linux x86_64-macos aarch64-macos x86_64-linux-dynamic aarch64-linux-dynamic)
  @version to_string(Application.spec(:cluster_host, :vsn))
  @native hd(String.split("#{:erlang.system_info(:system_architecture)}", "-")) <> "-linux"
  @variables ~w(http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY HEX_CACERTS_PATH SSL_CERT_FILE)
  @project """
  defmodule Shop.MixProject do
    use Mix.Project
    def project do
      [app: :shop, version: "1.0.0", deps: [{:cluster_host, path: "../package"}], releases: [shop: [include_erts: false]]]
    end
  end
  """

  setup do
    root = Path.join(System.tmp_dir!(), "install-#{System.unique_integer([:positive])}")
    File.mkdir_p!("#{root}/assets")
    program = "#{root}/program"
    File.ln_s!(Application.app_dir(:cluster_host, "priv/cluster-host"), program)

    # A script takes the place of the program, which is too large to compress in a test.
    for platform <- @platforms do
      name = "cluster-host-bundle-#{@version}-#{platform}"
      script = "#!/bin/sh\n# #{platform}\necho #{platform} > '#{root}/started'\nexec '#{program}' \"$@\"\n"
      files = [{~c"#{name}/cluster-host", script}, {~c"#{name}/LICENSE", "MIT"}]
      :ok = :erl_tar.create("#{root}/assets/#{archive(platform)}", files, [:compressed])
    end

    create =
      ~s(sha256sum *.gz > sums && "$GUIDE_SOURCE/scripts/elixir-package.sh" ../package --checksums sums)

    assert {_, 0} = System.cmd("sh", ["-c", create], cd: "#{root}/assets")
    %{root: root}
  end

  test "mix release contains the downloaded program, and runs without the server", %{root: root} do
    write("#{root}/shop/mix.exs", @project)
    mirror = "http://127.0.0.1:#{serve(:mirror, &send_file(:gen_tcp, &1, root))}"
    release = &run(root, "shop", ~w(mix release --quiet), CLUSTER_HOST_MIRROR: &1)
    assert {output, 1} = release.("#{mirror}/missing")
    assert output =~ "cannot download #{mirror}/missing/#{archive(@native)}: the HTTP status is 404"
    assert {_, 0} = release.(mirror)

    stop_supervised!(:mirror)
    File.rename!("#{root}/shop/_build/dev/rel/shop", "#{root}/release")
    Enum.each(~w(shop package cache), &File.rm_rf!("#{root}/#{&1}"))
    assert File.read!("#{root}/release/lib/cluster_host-#{@version}/priv/LICENSE") == "MIT"

    code = ~s|ClusterHost.start_link(topologies: []); IO.inspect(hd(ClusterHost.members()).name)|
    command = ["#{root}/release/bin/shop", "eval", code]
    assert {output, 0} = run(root, ".", command, ELIXIR_ERL_OPTIONS: "-name release@127.0.0.1")
    assert output =~ ~s(:"release@127.0.0.1")
  end

  test "the guides for HexDocs link only to each other and to the web", %{root: root} do
    published = Path.wildcard("#{root}/package/guides/*.md")
    assert [_, listed] = Regex.run(~r/@guides ~w\((.*)\)/, File.read!("mix.exs"))
    assert Enum.map(published, &Path.basename(&1, ".md")) == Enum.sort(String.split(listed))

    for page <- published do
      text = File.read!(page)
      refute text =~ ~r/<!--|^```\w+ /m

      for [_, target] <- Regex.scan(~r/\]\(([^)#]+)/, text) do
        case String.split(target, "/blob/v#{@version}/") do
          [_, path] -> assert File.exists?(Path.join(System.fetch_env!("GUIDE_SOURCE"), path)), target
          ["https://" <> _] -> :ok
          [guide] -> assert "#{root}/package/guides/#{guide}" in published
        end
      end
    end
  end

  @tag :dynamic
  test "a plugin that is copied into priv/plugins after the first build runs in the release", %{root: root} do
    shell = &run(root, &1, ["sh", "-ec", "umask 002; " <> &2], CLUSTER_HOST_MIRROR: "#{root}/assets")

    # Mix compiles a Git dependency only once, like one from Hex. A path dependency is compiled with every build.
    commit = "git -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -m package"
    assert {_, 0} = shell.("package", "git init; git add .; #{commit}")

    write(
      "#{root}/shop/mix.exs",
      String.replace(@project, ~s(path: "../package"), ~s(git: "#{root}/package"))
    )

    assert {_, 0} = shell.("shop", "mix deps.get; mix release --path ../release")

    assert {_, 0} = start_release(root, "topologies: []")
    assert File.read!("#{root}/started") == "#{@native}\n"

    assert {_, 0} =
             shell.("shop", """
             cc -fPIC -shared -pthread -I"$GUIDE_SOURCE/crates/cluster-sdk/include" \
               "$GUIDE_SOURCE/examples/strategy-c/machines.c" -o ../libstrategy_c.so
             mkdir -p priv/plugins
             cp ../libstrategy_c.so priv/plugins/
             mix release --overwrite --path ../release
             """)

    Enum.each(~w(shop package assets), &File.rm_rf!("#{root}/#{&1}"))
    write("#{root}/machines", "db@127.0.0.9")
    hall = ~s(topologies: [hall: [strategy: :machines, config: [file: "#{root}/machines"], connect: :none]])
    assert {output, 0} = start_release(root, hall)
    assert output =~ ~s(:"db@127.0.0.9")
    assert File.read!("#{root}/started") == "#{@native}-dynamic\n"

    # The guide's pin chooses among several versions.
    plugins = "#{root}/release/lib/shop-1.0.0/priv/plugins"
    File.write!("#{plugins}/other.so", File.read!("#{plugins}/libstrategy_c.so") <> "another build")

    guide = File.read!(Path.join(System.fetch_env!("GUIDE_SOURCE"), "docs/guides/elixir.md"))
    assert [_, example] = Regex.run(~r/`(plugins: .*?)`/, guide)
    assert {<<hash::binary-64, _::binary>>, 0} = shell.(".", "sha256sum libstrategy_c.so")
    pin = example |> String.replace("inventory", "machines") |> String.replace("…", hash)
    assert {output, 0} = start_release(root, "#{hall}, #{pin}")
    assert output =~ ~s(:"db@127.0.0.9")

    # Without glibc, the program's interpreter is missing.
    File.write!(
      "#{root}/release/lib/cluster_host-#{@version}/priv/dynamic/cluster-host",
      "#!/missing/ld.so\n"
    )

    assert {output, 1} = start_release(root, hall)
    assert output =~ "plugin files need glibc"
  end

  @tag :rebar3
  test "rebar3 release contains both programs", %{root: root} do
    write("#{root}/shop/rebar.config", """
    {deps, [cluster_host]}.
    {relx, [{release, {shop, "1"}, [cluster_host]}, {dev_mode, false}, {include_erts, false}]}.
    """)

    File.mkdir!("#{root}/shop/_checkouts")
    File.rename!("#{root}/package", "#{root}/shop/_checkouts/cluster_host")
    assert {_, 0} = run(root, "shop", ~w(rebar3 release), CLUSTER_HOST_MIRROR: "#{root}/assets")
    priv = "#{root}/shop/_build/default/rel/shop/lib/cluster_host-#{@version}/priv"

    for program <- ["cluster-host", "dynamic/cluster-host"] do
      assert System.cmd("#{priv}/#{program}", ["--version"]) == {"cluster-host #{@version}\n", 0}
    end
  end

  test "downloads from the repository through a proxy, and verifies each certificate", %{root: root} do
    manifest = File.read!(Path.join(System.fetch_env!("GUIDE_SOURCE"), "Cargo.toml"))
    [_, host, path] = Regex.run(~r|^repository = "https://([^/]+)(.*)"|m, manifest)
    assets = "#{path}/releases/download/v#{@version}"
    certificate = certificate("#{root}/ca.pem", [host, "*.files.test"])
    certificate("#{root}/other.pem", [host])

    # As GitHub does, the repository redirects to another host.
    proxy = fn storage ->
      port =
        serve(make_ref(), fn socket ->
          {:ok, "CONNECT " <> request} = :gen_tcp.recv(socket, 0)
          assert request =~ Base.encode64("me:p@ss")
          :gen_tcp.send(socket, "HTTP/1.1 200 OK\r\n\r\n")

          with {:ok, tls} <- :ssl.handshake(socket, [log_level: :none] ++ certificate) do
            if String.starts_with?(request, "#{host}:443 "),
              do: redirect(tls, assets, "https://#{storage}"),
              else: send_file(:ssl, tls, root)
          end
        end)

      "http://me:p%40ss@127.0.0.1:#{port}"
    end

    good = [HTTPS_PROXY: proxy.("eu.files.test"), SSL_CERT_FILE: "#{root}/ca.pem"]

    for {change, text} <- [
          {[SSL_CERT_FILE: "#{root}/other.pem"], ~r/unknown_ca|bad_certificate/},
          {[HTTPS_PROXY: proxy.("other.test")], ~r/handshake_failure|bad_certificate/}
        ] do
      assert {output, 1} = install(root, Keyword.merge(good, change))
      assert output =~ text
    end

    assert {_, 0} = install(root, good)
    assert installed(root) =~ @native
  end

  test "a wrong checksum installs nothing, and the cache is verified too", %{root: root} do
    port = serve(:mirror, &send_file(:gen_tcp, &1, root))

    env = [
      CLUSTER_HOST_MIRROR: "http://me:hunter2@localhost:#{port}/",
      http_proxy: "127.0.0.1:1",
      no_proxy: "localhost"
    ]

    assert {_, 0} = install(root, env)

    File.cp!("#{root}/assets/#{archive("x86_64-macos")}", "#{root}/assets/#{archive(@native)}")
    File.rm_rf!("#{root}/app")
    assert install(root, env) == {"", 0}
    assert installed(root) =~ @native

    File.cp!("#{root}/assets/#{archive(@native)}", "#{root}/cache/cluster_host/#{archive(@native)}")
    File.rm_rf!("#{root}/app")
    assert {output, 1} = install(root, env)
    assert output =~ ~r/cannot use http:.*: the SHA-256 is \w{64} instead of \w{64}/
    refute output =~ "hunter2"
    refute File.exists?("#{root}/app")
  end

  test "installs offline: another platform from a directory, or an own program", %{root: root} do
    assert install(root, CLUSTER_HOST_MIRROR: "#{root}/assets", CLUSTER_HOST_PLATFORM: "aarch64-macos") ==
             {"", 0}

    assert installed(root) =~ "aarch64-macos"

    File.write!("#{root}/own", "own program")
    assert install(root, CLUSTER_HOST_PROGRAM: "#{root}/own") == {"", 0}
    assert installed(root) == "own program"

    assert install(root, CLUSTER_HOST_PLATFORM: "none") == {"", 0}
    refute File.exists?("#{root}/app/priv/cluster-host")

    for {env, text} <- [
          {[CLUSTER_HOST_PLATFORM: "arm-linux"], ~s(no program for "arm-linux"; use aarch64-linux, )},
          {[CLUSTER_HOST_MIRROR: "assets"], ~r/CLUSTER_HOST_MIRROR: .* use an absolute path/}
        ] do
      assert {output, 1} = install(root, env)
      assert output =~ text
    end
  end

  test "a cross build gets the program for its target, or an error", %{root: root} do
    mirror = [CLUSTER_HOST_MIRROR: "#{root}/assets"]

    for {env, platform} <- [
          {[TARGET_ARCH: "aarch64", TARGET_OS: "linux", TARGET_ABI: "musl"], "aarch64-linux"},
          {[TARGET_ARCH: "amd64", TARGET_OS: "darwin"], "x86_64-macos"},
          {[TARGET_ARCH: "arm", CLUSTER_HOST_PLATFORM: "x86_64-linux"], "x86_64-linux"}
        ] do
      assert install(root, env ++ mirror) == {"", 0}
      assert installed(root) =~ "# #{platform}\n"
    end

    arm = [TARGET_ARCH: "arm", TARGET_OS: "linux"]
    assert {output, 1} = install(root, arm ++ mirror)
    assert output =~ ~s(TARGET_ARCH and TARGET_OS: there is no program for "arm-linux")

    native = Application.app_dir(:cluster_host, "priv/cluster-host")
    assert {output, 1} = install(root, [CLUSTER_HOST_PROGRAM: native] ++ arm)
    assert output =~ "CLUSTER_HOST_PROGRAM is for #{@native}, but the build is for arm-linux"
  end

  test "a package that contains its program refuses a build for another platform", %{root: root} do
    File.rm!("#{root}/package/downloads.config")
    File.mkdir!("#{root}/package/priv")
    File.ln_s!(Application.app_dir(:cluster_host, "priv/cluster-host"), "#{root}/package/priv/cluster-host")
    assert install(root, CLUSTER_HOST_PLATFORM: @native) == {"", 0}
    assert {_, 1} = install(root, CLUSTER_HOST_PLATFORM: "aarch64-macos")

    assert {output, 1} = run(root, "package", ~w(mix compile), TARGET_ARCH: "riscv64", TARGET_OS: "linux")
    assert output =~ "the program in this package is for #{@native}, but the build is for riscv64-linux"
  end

  test "a platform without a program compiles with a warning", %{root: root} do
    config = "#{root}/package/downloads.config"
    File.write!(config, String.replace(File.read!(config), @native, "riscv64-linux"))
    assert {output, 0} = install(root, [])
    assert output =~ "no program for #{@native}"
    refute File.exists?("#{root}/app/priv/cluster-host")
  end

  defp archive(platform), do: "cluster-host-bundle-#{@version}-#{platform}.tar.gz"
  defp install(root, env), do: run(root, "package", ["escript", "install.escript", "#{root}/app"], env)
  defp installed(root), do: File.read!("#{root}/app/priv/cluster-host")

  # Starts a cluster in the release, with the guide's `plugin_directory`, and prints its members.
  defp start_release(root, options) do
    code = """
    directory = Application.app_dir(:shop, "priv/plugins")
    {:ok, _} = ClusterHost.start_link(plugin_directory: directory, #{options})
    IO.inspect(Enum.map(ClusterHost.members(), & &1.name))
    """

    run(root, ".", ["#{root}/release/bin/shop", "eval", code], ELIXIR_ERL_OPTIONS: "-name carrier@127.0.0.1")
  end

  defp run(root, directory, [program | arguments], env) do
    clean =
      Map.new(
        ~w(MIX_ENV TARGET_ARCH TARGET_OS GIT_DIR GIT_INDEX_FILE GIT_WORK_TREE) ++ @variables,
        &{&1, nil}
      )

    env = for {name, value} <- [XDG_CACHE_HOME: "#{root}/cache"] ++ env, into: clean, do: {"#{name}", value}
    System.cmd(program, arguments, cd: Path.join(root, directory), env: env, stderr_to_stdout: true)
  end

  defp write(path, content) do
    File.mkdir_p!(Path.dirname(path))
    File.write!(path, content)
  end

  # Writes the certificate of a new CA to a file, and returns the options of a server with these names.
  defp certificate(ca_file, names) do
    # Since Elixir 1.15, Mix removes the applications that the package does not list from the code path.
    for app <- ~w(asn1 crypto public_key ssl),
        do: Enum.each(Path.wildcard("#{:code.lib_dir()}/#{app}-*/ebin"), &Code.append_path/1)

    {:ok, _} = Application.ensure_all_started(:ssl)
    key = [key: {:namedCurve, :secp256r1}, digest: :sha256]
    alternative_names = {:Extension, {2, 5, 29, 17}, false, Enum.map(names, &{:dNSName, to_charlist(&1)})}
    options = :public_key.pkix_test_data(%{root: key, peer: [extensions: [alternative_names]] ++ key})

    File.write!(
      ca_file,
      :public_key.pem_encode(for der <- options[:cacerts], do: {:Certificate, der, :not_encrypted})
    )

    options
  end

  # Returns the port of a server that passes each connection to a function.
  defp serve(id, handle) do
    {:ok, listener} = :gen_tcp.listen(0, [:binary, active: false, ip: :loopback])

    accepted =
      Stream.repeatedly(fn -> :gen_tcp.accept(listener) end) |> Stream.take_while(&match?({:ok, _}, &1))

    start_supervised!({Task, fn -> for {:ok, socket} <- accepted, do: handle.(socket) end}, id: id)
    {:ok, port} = :inet.port(listener)
    port
  end

  defp send_file(transport, socket, root) do
    case File.read("#{root}/assets#{requested_path(transport, socket)}") do
      {:ok, body} -> respond(transport, socket, "200 OK", body)
      {:error, _} -> respond(transport, socket, "404 Not Found", "")
    end
  end

  defp redirect(tls, from, to) do
    path = requested_path(:ssl, tls)

    if Path.dirname(path) == from,
      do: respond(:ssl, tls, "302 Found\r\nlocation: #{to}/#{Path.basename(path)}", ""),
      else: respond(:ssl, tls, "404 Not Found", "")
  end

  defp requested_path(transport, socket) do
    {:ok, "GET " <> request} = transport.recv(socket, 0)
    refute String.downcase(request) =~ "proxy-authorization"
    hd(String.split(request, " "))
  end

  defp respond(transport, socket, head, body) do
    transport.send(socket, [
      "HTTP/1.1 #{head}\r\nconnection: close\r\ncontent-length: #{byte_size(body)}\r\n\r\n",
      body
    ])

    transport.close(socket)
  end
end
