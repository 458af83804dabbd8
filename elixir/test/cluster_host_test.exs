defmodule ClusterHostTest do
  use ExUnit.Case
  import TestNode

  # Nodes of different tests have different secrets, so they ignore each other.
  setup do
    config = [multicast_if: {127, 0, 0, 1}, secret: "#{System.unique_integer()}", heartbeat_interval: 500]
    %{options: [topologies: [shop: [strategy: Cluster.Strategy.Gossip, config: config]]]}
  end

  defp start_three(options) do
    nodes = for name <- ~w(a b c), do: start_clustered(name, options)
    wait_for_cluster(nodes)
    nodes
  end

  defp states(node) do
    Map.new(call(node, ClusterHost, :members, []), &{&1.name, &1.state})
  end

  test "connects the nodes, and reports members and events", %{options: options} do
    a = start_clustered("a", options)
    follow(a)
    b = start_clustered("b", options)
    assert call(a, ClusterHost, :await_members, [2, 10_000]) == :ok
    assert call(a, ClusterHost, :await_members, [3, 0]) == {:error, :timeout}
    assert call(a, :erlang, :nodes, []) == [b.name]
    assert states(a) == %{a.name => :up, b.name => :up}
    assert {:node_up, b.name} in events(a)
    assert call(a, ClusterHost, :explain, [b.name]) =~ "#{b.name} has been up for"
    assert call(a, ClusterHost, :explain, [:unknown@nowhere]) =~ "no topology reports it"
  end

  test "a crash of cluster-host is no event", %{options: options} do
    [a, b, c] = start_three(options)
    call(a, ClusterHost, :await_members, [3, 10_000])
    follow(a)
    killed = daemon(a)
    kill([killed])
    wait_until(fn -> daemon(a) not in [nil, killed] end)

    # The new one works: it notices that another node ends and returns.
    kill([b.pid])
    wait_until(fn -> states(a)[b.name] == :down end)
    b = start_clustered("#{b.name}", options)
    wait_for_cluster([a, b, c])
    wait_until(fn -> states(a)[b.name] == :up end)
    assert Enum.uniq(Keyword.values(events(a))) == [b.name]
  end

  test "no process is left, and no node stays alone, after a node or both processes were killed", %{
    options: options
  } do
    [a, b, c] = start_three(options)
    daemon = daemon(b)
    kill([b.pid])
    wait_for_end(daemon)
    b = start_clustered("#{b.name}", options)
    wait_for_cluster([a, b, c])

    kill([c.pid, daemon(c)])
    c = start_clustered("#{c.name}", options)
    wait_for_cluster([a, b, c])
  end

  test "all nodes can be restarted one after the other", %{options: options} do
    Enum.reduce(0..2, start_three(options), fn index, nodes ->
      {stopped, others} = List.pop_at(nodes, index)
      stop(stopped)
      # A node that leaves is removed immediately.
      for other <- others, do: wait_until(fn -> not Map.has_key?(states(other), stopped.name) end)
      wait_for_cluster(others)
      nodes = List.replace_at(nodes, index, start_clustered("#{stopped.name}", options))
      wait_for_cluster(nodes)
      nodes
    end)
  end

  test "the application survives the loss of the program, and the log has the reason", %{options: options} do
    program = Path.join(System.tmp_dir!(), "cluster-host-#{System.pid()}")
    install = fn -> File.ln_s!(Application.app_dir(:cluster_host, "priv/cluster-host"), program) end
    install.()
    a = start_clustered("a", [program: program] ++ options)
    File.rm!(program)
    kill([daemon(a)])
    wait_until(fn -> File.read!(a.log) =~ "#{program}: no such file or directory" end)
    assert call(a, ClusterHost, :explain, [a.name]) =~ "does not run"

    install.()
    on_exit(fn -> File.rm(program) end)
    wait_for_cluster([a, start_clustered("b", options)])
  end

  test "runs as an application of Erlang, without Elixir", %{options: options} do
    # The same modules as rebar3 builds.
    directory = Path.join(System.tmp_dir!(), "cluster_host-#{System.pid()}")
    ebin = Path.join(directory, "cluster_host/ebin")
    File.mkdir_p!(ebin)
    on_exit(fn -> File.rm_rf!(directory) end)
    File.ln_s!(Application.app_dir(:cluster_host, "priv"), Path.join(directory, "cluster_host/priv"))
    File.cp!("src/cluster_host.app.src", Path.join(ebin, "cluster_host.app"))

    for file <- Path.wildcard("src/*.erl"),
        do: {:ok, _} = :compile.file(to_charlist(file), outdir: to_charlist(ebin))

    config = Path.join(directory, "sys.config")
    File.write!(config, :io_lib.format("~p.", [[cluster_host: options]]))

    nodes =
      for name <- ~w(a b) do
        node = start(name, paths: [ebin], arguments: ["-config", config])
        {:ok, _} = call(node, :application, :ensure_all_started, [:cluster_host])
        node
      end

    wait_for_cluster(nodes)
    assert call(hd(nodes), :cluster_host, :await_members, [2, 10_000]) == :ok
  end

  test "has the version of cluster-host" do
    {version, 0} = System.cmd(Application.app_dir(:cluster_host, "priv/cluster-host"), ["--version"])
    assert version == "cluster-host #{Application.spec(:cluster_host, :vsn)}\n"
    assert File.read!("gleam.toml") =~ ~s(version = "#{Application.spec(:cluster_host, :vsn)}")
  end
end
