defmodule StartTest do
  use ExUnit.Case
  import TestNode

  # Longer than the time limit of a call to a node, so a start that waits for it fails the test.
  @never 600_000

  # As in bitwalker/libcluster#109, where the next child passes `Node.list()` to Mnesia.
  test "the next child sees the nodes of Epmd, DNSPoll and the Kubernetes strategies" do
    name = "app#{System.unique_integer([:positive])}"
    other = start("#{name}@127.0.0.2")
    service = ~c"shop.prod.svc.cluster.local"
    TestServers.start_dns(%{{service, :a} => {127, 0, 0, 2}, {service, :srv} => {0, 0, 1, ~c"127.0.0.2"}})
    pod = %{metadata: %{name: "p", namespace: "prod", uid: "1"}, spec: %{}, status: %{podIP: "127.0.0.2"}}
    pods = %{metadata: %{resourceVersion: "1"}, items: [pod]}
    TestServers.start_http(%{"/api/v1/namespaces/prod/pods" => pods})

    kubernetes = [
      kubernetes_master: "http://127.0.0.1",
      insecure_skip_tls_verify: true,
      kubernetes_node_basename: name,
      kubernetes_selector: "app=shop",
      kubernetes_namespace: "prod",
      kubernetes_ip_lookup_mode: :pods
    ]

    for {strategy, config} <- [
          {Cluster.Strategy.Epmd, hosts: [other.name]},
          {Cluster.Strategy.DNSPoll, query: "#{service}", node_basename: name},
          {Cluster.Strategy.Kubernetes.DNS, service: "#{service}", application_name: name},
          {Cluster.Strategy.Kubernetes, kubernetes}
        ] do
      a = start("a")

      define(
        a,
        "defmodule Slow do def connect(node), do: Process.sleep(300) && :net_kernel.connect_node(node) end"
      )

      topologies = [shop: [strategy: strategy, config: config, connect: {Slow, :connect, []}]]
      options = [topologies: topologies, program: TestServers.program(), start_timeout: @never]
      next = %{id: :next, start: {Agent, :start_link, [:erlang, :nodes, [], [name: :next]]}}
      children = [{ClusterHost, options}, next]
      start_child(a, %{id: :shop, start: {Supervisor, :start_link, [children, [strategy: :one_for_one]]}})

      assert {strategy, call(a, :sys, :get_state, [:next])} == {strategy, [other.name]}
      assert call(a, ClusterHost, :await_members, [2, 0]) == :ok
      kill([a.pid])
    end
  end

  defp listing(nodes), do: [shop: [strategy: "epmd", config: [hosts: Enum.map(nodes, & &1.name)]]]

  test "a paused peer holds up global, but not the start" do
    [a, paused] = for name <- ~w(a paused), do: start(name)
    assert call(a, :net_kernel, :connect_node, [paused.name])
    :ok = call(paused, :sys, :suspend, [:global_name_server])
    new = start_clustered("new", topologies: listing([a, paused]), start_timeout: 2_000)
    assert log(new) =~ "the start continues after 2000 ms (start_timeout)"
    wait_for_cluster([a, paused, new])
  end

  test "without connect_all, the start does not wait for global" do
    [a, b] = for name <- ~w(a b), do: start(name, arguments: ~w(-connect_all false))
    start_child(a, ClusterHost.child_spec(topologies: listing([b]), start_timeout: @never))
    assert call(a, :erlang, :nodes, []) == [b.name]
  end

  test "the start does not wait for a peer without connect_all" do
    a = start("a")
    b = start("b", arguments: ~w(-connect_all false))
    start_child(a, ClusterHost.child_spec(topologies: listing([b]), start_timeout: @never))
    assert call(a, :erlang, :nodes, []) == [b.name]
  end

  test "a node that is alone does not wait" do
    slow = [multicast_if: "127.0.0.1", heartbeat_interval: "10m", heartbeat_timeout: "1h"]

    topologies = [
      silent: [strategy: "authenticated_gossip", config: slow ++ [secret: "alone"]],
      stopped: [strategy: "epmd", config: [hosts: [:"stopped@127.0.0.1"]]],
      failing: [
        strategy: "dns",
        config: [query: "shop.test", node_basename: "a", nameservers: ["127.0.0.1:1"]]
      ],
      empty: [strategy: "exec", config: [command: ["true"]]]
    ]

    a = start_clustered("a", topologies: topologies, start_timeout: @never)
    assert others(a) == [:"stopped@127.0.0.1"]
    start_clustered("b", topologies: [], start_timeout: @never)
  end

  @tag :tmp_dir
  test "the start loads what the first connection and event need, but no source", %{tmp_dir: directory} do
    {:ok, :telemetry, code} = :compile.forms([{:attribute, 1, :module, :telemetry}])
    File.write!(Path.join(directory, "telemetry.beam"), code)
    a = start("a")
    true = call(a, :code, :add_patha, [to_charlist(directory)])

    loaded = fn ->
      Enum.filter([:dist_util, :telemetry, :cluster_host_source], &call(a, :erlang, :module_loaded, [&1]))
    end

    assert loaded.() == []

    start_child(
      a,
      ClusterHost.child_spec(topologies: [shop: [strategy: "exec", config: [command: ["true"]]]])
    )

    assert loaded.() == [:dist_util, :telemetry]
  end

  test "without a program that runs, only a node without a name starts" do
    foreign = Path.join(System.tmp_dir!(), "foreign")
    # The first bytes of a program for macOS.
    File.write!(foreign, <<0xCF, 0xFA, 0xED, 0xFE, 0x0C, 0, 0, 1>>)
    failing = Path.join(System.tmp_dir!(), "failing")
    File.write!(failing, ~s(#!/bin/sh\nread -r line\necho '{"level":"error","text":"no memory"}'\nexit 2))
    Enum.each([foreign, failing], &File.chmod!(&1, 0o755))
    named = start("a")

    for {program, reason} <- [
          {"/missing", "no such file or directory.*CLUSTER_HOST_PLATFORM"},
          {foreign, "it ended.*CLUSTER_HOST_PLATFORM"},
          {failing, "it ended with status 2: no memory$"}
        ] do
      options = [topologies: [shop: [strategy: "local_epmd"]], program: program]
      assert {:error, {%RuntimeError{message: message}, _}} = call(named, ClusterHost, :start_link, [options])
      assert message =~ ~r/^cannot run #{program} on .*linux.*: #{reason}/
      start_supervised!({ClusterHost, options}, id: program)
    end
  end

  test "a named node that discovers nobody starts without the program" do
    for nobody <- [[query: :ignore], [topologies: []], [topologies: %{}]] do
      a = start_clustered("a", nobody ++ [program: "/missing"])
      wait_for_log(a, "without it, this node has no members")
    end
  end

  test "the start has a time limit" do
    topology = [strategy: "exec", config: [command: ["sleep", "600"], timeout: "10m"]]
    a = start_clustered("a", topologies: [shop: topology], start_timeout: 200)
    wait_for_log(a, "the start continues after 200 ms (start_timeout)")
  end

  # The node of the tests has no name, as with `mix test` in an application.
  test "a wrong configuration fails the start, also on a node without a name" do
    shop = &[topologies: [shop: &1]]
    named = start("a")

    for {options, text} <- [
          {shop.(strategy: "gosip"), ~r/topologies.shop.strategy: .*gossip/},
          {shop.(config: []), "topologies.shop.strategy"},
          {shop.(strategy: "gossip", config: [hosts: []]), "topologies.shop.config.hosts: unknown key"},
          {shop.(strategy: :epmd, config: [hosts: []]), "topologies.shop.config.hosts: is empty"},
          {shop.(strategy: "gossip", config: "hunter2"), "topologies.shop.config: expected a keyword list"},
          {shop.(strategy: "gossip", config: [secret: {:system, "hunter2"}]), "shop.config.secret: expected"},
          {[secret: [env: "hunter2"]] ++ shop.(strategy: "authenticated_gossip"), "secret: the secret's"},
          {[secret: "hunter2"] ++ shop.(strategy: Cluster.Strategy.Gossip), "does not protect this strategy"},
          {shop.(strategy: "gossip", connect: &Node.connect/1), "shop.connect: expected {module, function"},
          {shop.(strategy: "gossip", connect: {Shop, :connect, ["hunter2"]}),
           "shop.connect: the function Shop.connect/2 does not exist"},
          {shop.(strategy: Cluster.Strategy.Gossip, disconnect: {:erlang, :disconnect, []}),
           "shop.disconnect: the function erlang:disconnect/1 does not exist"},
          {shop.(strategy: "gossip", list_nodes: {Node, :all, []}), "the function Node.all/0 does not exist"},
          {[readiness: :yes], "readiness: expected true or false"},
          {[readiness: true] ++ shop.(strategy: "gossip", connect: "none"), "readiness: needs visible"},
          {[readiness: true] ++ shop.(strategy: "gossip", connect: {:net_kernel, :hidden_connect_node, []}),
           "readiness: needs visible"},
          {[topologys: []], "topologys: unknown key; did you mean `topologies`?"},
          {[start_timeout: "5s"], "start_timeout: expected a number"},
          {[await_peer: true], "await_peer: expected a number"},
          {[await_peer: 1, start_timeout: 0], "await_peer: has no effect with `start_timeout: 0`"},
          {[name: "x"], "name: expected an atom"},
          {[program: 5], "program: expected a path"},
          {[program: nil, topologys: []], "topologys: unknown key"},
          {[query: "shop.test", resolver: Shop.Resolver], "resolver: is not supported; remove it"},
          {[query: 5], "query: expected a string"},
          {[query: "shop.test", resource_types: [:mx]], "resource_types"},
          {[query: :ignore, failure_detector: [disconect_after: 0]], "did you mean `disconnect_after`?"},
          {[[], [failure_detecter: true]], "did you mean `failure_detector`?"},
          {[[], [topologies: []]], "topologies: is given twice"},
          {[[], [disconnect_after: 0]], "failure_detector: [disconnect_after: ...]"},
          {%{"failure_detector" => true}, "failure_detector: expected an atom"},
          {shop.(strategy: "gossip", failure_detector: true), "shop.failure_detector: has no effect here"},
          {shop.(strategy: Cluster.Strategy.Gossip, failure_detector: [disconnect_after: 0]), "no effect"},
          {shop.(strategy: Cluster.Strategy.Gossip, config: [disconnect_after: 0]), "no effect"},
          # libcluster 3.5.0 fails with these too.
          {[nil, [name: Shop.Cluster]], "topologies: expected a keyword list"},
          {[[a: [strategy: Cluster.Strategy.Epmd], a: [strategy: Cluster.Strategy.Epmd]]], "defined twice"},
          {shop.(strategy: Cluster.Strategy.Gosip),
           "Gosip does not exist; did you mean Cluster.Strategy.Gossip?"},
          {shop.(strategy: Cluster.Strategy.Gossip, config: [multicast_if: "eth0"]), "config.multicast_if"},
          {shop.(strategy: Cluster.Strategy.Epmd, config: [hosts: :a@b]), "config.hosts"},
          {shop.(strategy: Cluster.Strategy.Kubernetes.DNS, config: [service: "s"]), "application_name"},
          {shop.(strategy: Cluster.Strategy.Rancher), "config.node_basename: is required"}
        ] do
      assert {:error, {%ArgumentError{message: message}, _}} = error = ClusterHost.start_link(options)
      assert message =~ text
      refute message =~ "hunter2"
      assert call(named, ClusterHost, :start_link, [options]) == error
    end

    assert Process.info(self(), :messages) == {:messages, []}
  end

  @tag :tmp_dir
  @tag :dynamic
  test "options that a third party's plugin rejects fail the start", %{tmp_dir: directory} do
    source = System.fetch_env!("GUIDE_SOURCE")
    plugin = Path.join(System.tmp_dir!(), "third-party/libstrategy_c.so")
    File.mkdir_p!(Path.dirname(plugin))
    inputs = ["-I#{source}/crates/cluster-sdk/include", "#{source}/examples/strategy-c/machines.c"]
    {_, 0} = System.cmd("cc", ~w(-fPIC -shared -pthread -o) ++ [plugin | inputs])

    list = Path.join(directory, "machines")
    File.write!(list, "b@127.0.0.1")

    options =
      &[plugin_directory: Path.dirname(plugin), topologies: [shop: [strategy: "machines", config: &1]]]

    assert {:error, {%ArgumentError{message: message}, _}} = ClusterHost.start_link(options.(flie: list))
    assert message =~ "topologies.shop.config"

    a = start_clustered("a", options.(file: list))
    wait_until(fn -> others(a) == [:"b@127.0.0.1"] end)
  end

  test "the error of an application is readable" do
    a = start("a")
    child = ClusterHost.child_spec(topologies: [shop: [strategy: "gosip"]])
    {:error, {reason, _child}} = call(a, :supervisor, :start_child, [:kernel_safe_sup, child])

    assert Exception.format_exit(reason) =~
             ~r/\(ArgumentError\) .* is invalid:\n *topologies.shop.strategy: no plugin has the strategy "gosip".*; did you/
  end

  test "a node without a name, or with query: :ignore, is a cluster of one" do
    b = start("b")
    detector = [failure_detector: [disconnect_after: 0]]
    common = [node: [attributes: [zone: "x"]], start_timeout: @never]

    for {options, distributed} <- [
          {[query: :ignore, prune: false], true},
          {[query: :ignore] ++ detector, false},
          {[topologies: []] ++ detector, false},
          {[topologies: listing([b])] ++ detector, false}
        ] do
      a = start_clustered("a", options ++ common, distributed: distributed)
      name = call(a, :erlang, :node, [])
      assert [%{name: ^name, self: true, state: :up}] = call(a, ClusterHost, :members, [])
      assert call(a, ClusterHost, :await_members, [1, 0]) == :ok
      assert call(a, ClusterHost, :set_attributes, [[role: :api]]) == :ok
      assert call(a, ClusterHost, :drain, []) == :ok
      assert [%{state: :leaving, attributes: attributes}] = call(a, ClusterHost, :members, [])
      assert attributes == %{"role" => "api", "zone" => "x"}
      assert call(a, ClusterHost, :explain, [b.name]) =~ "cluster of one"
      assert call(a, ClusterHost, :disconnect_status, []).status == :off
      assert call(a, :application, :get_env, [:kernel, :dist_auto_connect]) == :undefined
      :ok = call(a, :logger_std_h, :filesync, [:default])
      assert File.read!(a.log) == ""
    end
  end

  test "a node that gets its name later joins the cluster" do
    b = start("b")
    topologies = [list: [strategy: "epmd", config: [hosts: [b.name]]], local: [strategy: "local_epmd"]]
    a = start_clustered("a", [topologies: topologies, start_timeout: @never], distributed: false)
    {:ok, _} = call(a, :net_kernel, :start, [[a.name, :longnames]])
    wait_for_cluster([a, b])
    refute Enum.any?(call(a, ClusterHost, :members, []), &(&1.name == :nonode@nohost))
  end

  test "a cookie that is set after the start becomes the key" do
    topology = [strategy: Cluster.Strategy.AuthenticatedGossip, config: [multicast_if: "127.0.0.1"]]
    a = start_clustered("a", topologies: [shop: topology])
    b = start("b")
    for node <- [a, b], do: call(node, :erlang, :set_cookie, [:later])
    start_child(b, ClusterHost.child_spec(topologies: [shop: topology]))
    wait_for_cluster([a, b])
  end

  test "several instances run in one node, with the arguments of Cluster.Supervisor" do
    list = &[shop: [strategy: Cluster.Strategy.Epmd, config: [hosts: [&1]]]]
    a = start_clustered("a", [list.(:"one@127.0.0.1"), [name: Shop.Cluster]])
    start_child(a, %{ClusterHost.child_spec([list.(:"two@127.0.0.1"), [name: Jobs.Cluster]]) | id: :jobs})
    {:ok, unnamed} = start_child(a, %{ClusterHost.child_spec([list.(:"three@127.0.0.1")]) | id: :unnamed})

    assert others(a) == [:"one@127.0.0.1"]
    assert others(a, [Shop.Cluster]) == [:"one@127.0.0.1"]
    assert others(a, [Jobs.Cluster]) == [:"two@127.0.0.1"]
    assert call(a, ClusterHost, :explain, [Jobs.Cluster, :"two@127.0.0.1"]) =~ "never connected"
    assert others(a, [unnamed]) == [:"three@127.0.0.1"]

    # Without a name, the functions use the next instance while the first one is stopped.
    :ok = call(a, Supervisor, :terminate_child, [:tests, ClusterHost])
    assert others(a) == [:"two@127.0.0.1"]
    {:ok, _} = call(a, Supervisor, :restart_child, [:tests, ClusterHost])
    assert others(a) == [:"one@127.0.0.1"]
  end

  test "pairs with binary keys are a table, and so is an empty list" do
    TestServers.start_http(%{"/nodes" => ["b@127.0.0.1"]})

    for headers <- [[{"Accept", "application/json"}], [{~c"Accept", ~c"application/json"}], []] do
      topology = [strategy: "http", config: [url: "http://127.0.0.1/nodes", headers: headers], opts: []]
      a = start_clustered("a", topologies: [shop: topology], node: [attributes: []], start_timeout: @never)
      assert others(a) == [:"b@127.0.0.1"]
    end
  end
end
