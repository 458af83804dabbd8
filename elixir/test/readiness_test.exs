defmodule ReadinessTest do
  @moduledoc "Which nodes are in `ClusterHost.ready_nodes/0`. `DeployTest` routes requests by that list."
  use ExUnit.Case, async: true
  import TestNode

  @child ClusterHost.Ready.child_spec(grace_period: 0)

  defp options(nodes),
    do: [
      readiness: true,
      topologies: [shop: [strategy: Cluster.Strategy.Epmd, config: [hosts: Enum.map(nodes, & &1.name)]]]
    ]

  defp ready(node), do: call(node, ClusterHost, :ready_nodes, [])

  defp wait_for_ready(observers, nodes) do
    names = Enum.sort(Enum.map(nodes, & &1.name))
    for observer <- observers, do: wait_until(fn -> ready(observer) == names end)
  end

  defp start_ready(bases, more \\ []), do: make_ready(Enum.map(bases, &start/1), more)

  defp make_ready(nodes, more \\ []) do
    for node <- nodes, do: start_tree(node, [{ClusterHost, options(nodes) ++ more}, @child])
    wait_for_ready(nodes, nodes)
    nodes
  end

  defp list_in(source, nodes) do
    File.write!("#{source}.new", :cluster_host_json.encode(Enum.map(nodes, & &1.name)))
    File.rename!("#{source}.new", source)
  end

  test "a node is ready while its child runs and it doesn't drain, without the failure detector" do
    [a] = start_ready(~w(a))
    b = start_clustered("b", options([a]))
    assert ready(b) == [a.name]
    :ok = call(a, :cluster_host_readiness, :await_answers, [])
    assert ready(a) == [a.name]

    {:ok, child} = start_child(b, %{@child | id: :ready} |> Map.put(:restart, :temporary))
    wait_for_ready([a, b], [a, b])
    :ok = call(b, ClusterHost, :drain, [])
    wait_for_ready([a, b], [a])
    :ok = call(b, ClusterHost, :cancel_drain, [])
    wait_for_ready([a, b], [a, b])

    call(b, :erlang, :exit, [child, :kill])
    wait_for_ready([a, b], [a])
  end

  test "subscribers hear each change of the list once, and the guide's ring follows it" do
    a = start_machine("shop", 1)
    make_ready([a])
    follow(a)
    start_ring(a)
    assert call(a, Shop.Ring, :node_for, [:key]) == [a.name]

    b = start_machine("shop", 2)
    start_tree(b, [{ClusterHost, options([a])}, @child])
    wait_for_ready([a], [a, b])
    both = [a.name, b.name]

    # This changes a member, but not the list.
    :ok = call(a, ClusterHost, :set_attributes, [[role: :api]])

    :ok = call(b, ClusterHost, :drain, [])
    wait_for_ready([a], [a])
    :ok = call(a, ClusterHost, :drain, [])

    wait_until(fn -> {:ready_changed, []} in events(a) end)
    assert Keyword.get_values(events(a), :ready_changed) == [both, [a.name], []]
    wait_until(fn -> call(a, Shop.Ring, :node_for, [:key]) == [] end)

    # The ring outlasts a restart of the server, and follows the new one.
    ring = call(a, Process, :whereis, [Shop.Ring])
    :ok = call(a, :sys, :terminate, [:cluster_host, :crash])
    :ok = call(b, ClusterHost, :cancel_drain, [])
    wait_until(fn -> b.name in call(a, Shop.Ring, :node_for, [:key]) end)
    assert is_pid(ring) and call(a, Process, :whereis, [Shop.Ring]) == ring
  end

  test "the guide's ring leaves out the ready nodes of other applications" do
    shop = start_machine("shop", 3)
    make_ready([shop, start_machine("billing", 4)])
    start_ring(shop)
    assert call(shop, Shop.Ring, :node_for, [:key]) == [shop.name]
  end

  # epmd takes each name only once, so these nodes have their own addresses and a fixed port instead.
  defp start_machine(application, number) do
    arguments = ~w(-erl_epmd_port 9100 -kernel inet_dist_use_interface {127,3,0,#{number}})
    start("#{application}@127.3.0.#{number}", arguments: arguments)
  end

  defp start_ring(node) do
    # This stands in for libring. Its ring is the list of nodes, and every node owns every key.
    define(node, """
    defmodule HashRing do
      def new, do: []
      def add_nodes([], nodes), do: nodes
      def key_to_node(nodes, _key), do: nodes
    end

    #{ring_recipe()}
    """)

    start_child(node, %{id: :ring, start: {Shop.Ring, :start_link, [nil]}})
  end

  defp ring_recipe do
    guide = File.read!(Path.join(System.fetch_env!("GUIDE_SOURCE"), "docs/guides/elixir.md"))
    [recipe] = Regex.run(~r/^defmodule Shop.Ring do$.*?^end$/ms, guide)
    recipe
  end

  test "the list calls no process, and survives restarts of the daemon, the server and ClusterHost" do
    [a, b] = nodes = start_ready(~w(a b))
    for name <- [:cluster_host, :cluster_host_readiness], do: :ok = call(a, :sys, :suspend, [name])
    assert ready(a) == [a.name, b.name]
    for name <- [:cluster_host, :cluster_host_readiness], do: :ok = call(a, :sys, :resume, [name])

    kill([daemon(a)])
    assert ready(a) == [a.name, b.name]
    :ok = call(a, :sys, :terminate, [:cluster_host, :crash])
    :ok = call(a, Supervisor, :terminate_child, [:shop, ClusterHost])
    wait_for_ready([b], [b])
    {:ok, _} = call(a, Supervisor, :restart_child, [:shop, ClusterHost])
    wait_for_ready(nodes, nodes)
  end

  @tag :tmp_dir
  test "a dead node is not ready until it returns, although it stays connected", %{tmp_dir: directory} do
    [a, b] = nodes = Enum.map(~w(a b), &start/1)
    source = Path.join(directory, "nodes.json")
    list_in(source, nodes)
    shop = [strategy: "file", config: [path: source, interval: "100ms"], prune: [after: 0]]
    options = [readiness: true, failure_detector: true, topologies: [shop: shop]]
    for node <- nodes, do: start_tree(node, [{ClusterHost, options}, @child])
    wait_for_ready(nodes, nodes)
    wait_until(fn -> call(a, ClusterHost, :explain, [b.name]) =~ "  alive at" end)

    paused = [b.pid, daemon(b)]
    on_exit(fn -> kill(paused) end)
    {_, 0} = System.cmd("kill", ["-STOP" | Enum.map(paused, &to_string/1)])
    wait_for_ready([a], [a])

    killed = daemon(a)
    kill([killed])
    wait_until(fn -> daemon(a) not in [nil, killed] end)
    assert ready(a) == [a.name]

    list_in(source, [a])
    wait_until(fn -> member(a, b) == nil end)
    call(a, :sys, :get_state, [:cluster_host_readiness, :infinity])
    assert ready(a) == [a.name]
    assert call(a, :erlang, :nodes, []) == [b.name]

    {_, 0} = System.cmd("kill", ["-CONT" | Enum.map(paused, &to_string/1)])
    wait_for_ready([a], nodes)
  end

  @tag :tmp_dir
  test "a node without the option or the package is ready only while it's a member", %{tmp_dir: directory} do
    [a, old] = Enum.map(~w(a old), &start/1)
    [plain, shell] = Enum.map(~w(plain shell), &start(&1, paths: []))
    hidden = start("hidden", arguments: ["-hidden"])
    source = Path.join(directory, "nodes.json")
    list_in(source, [a, old, hidden])
    topologies = [shop: [strategy: "file", config: [path: source, interval: "100ms"], prune: [after: 0]]]
    start_tree(a, [{ClusterHost, readiness: true, topologies: topologies}, @child])
    start_tree(old, [{ClusterHost, topologies: topologies}])

    for node <- [plain, shell, hidden], do: assert(call(a, :net_kernel, :connect_node, [node.name]))
    wait_until(fn -> old.name in ready(a) end)
    :ok = call(a, :cluster_host_readiness, :await_answers, [])
    assert ready(a) == [a.name, old.name]

    list_in(source, [a, plain])
    wait_for_ready([a], [a, plain])
    assert old.name in call(a, :erlang, :nodes, [])
  end

  # Other nodes can connect to a release long before its application has started `ClusterHost`.
  @tag :tmp_dir
  test "a node is not ready while it boots", %{tmp_dir: directory} do
    name = :"booting#{System.unique_integer([:positive])}@127.0.0.1"
    a = start("a")
    start_tree(a, [{ClusterHost, options([a, %{name: name}])}, @child])

    # This boot script stops before its last step, until the boot process receives a message.
    {:script, id, steps} = :erlang.binary_to_term(File.read!("#{:code.root_dir()}/bin/start_clean.boot"))
    {:ok, tokens, _} = :erl_scan.string(~c"register(boot, self()), receive continue -> ok end.")
    {:ok, wait} = :erl_parse.parse_exprs(tokens)
    steps = List.insert_at(steps, -2, {:apply, {:erl_eval, :exprs, [wait, []]}})
    File.write!("#{directory}/slow.boot", :erlang.term_to_binary({:script, id, steps}))
    arguments = ~w(-noinput -name #{name} -setcookie test -boot) ++ ["#{directory}/slow"]

    {:os_pid, pid} =
      Port.info(Port.open({:spawn_executable, System.find_executable("erl")}, args: arguments), :os_pid)

    on_exit(fn -> kill([pid]) end)

    wait_until(fn -> call(a, :net_kernel, :connect_node, [name]) end)
    wait_until(fn -> is_pid(call(a, :rpc, :call, [name, :erlang, :whereis, [:boot]])) end)
    wait_until(fn -> match?(%{state: :up}, member(a, %{name: name})) end)
    :ok = call(a, :cluster_host_readiness, :await_answers, [])
    assert ready(a) == [a.name]
    call(a, :erlang, :send, [{:boot, name}, :continue])
    wait_for_ready([a], [a, %{name: name}])
  end

  test "the child and the list are refused without the option" do
    a = start_clustered("a", topologies: [])
    assert {:error, {error, _}} = call(a, ClusterHost.Ready, :start_link, [[]])
    assert error.message =~ "has the option `readiness: true`"
    assert {:error, {error, _}} = call(a, ClusterHost.Ready, :start_link, [[grace: 1]])
    assert error.message =~ "the only option is `grace_period`"
    assert_raise RuntimeError, ~r/readiness: true/, &ClusterHost.ready_nodes/0

    start_child(a, %{ClusterHost.child_spec(options([a])) | id: :first})
    assert {:error, {error, _}} = call(a, ClusterHost, :start_link, [options([a])])
    assert error.message =~ "another ClusterHost on this node"
  end

  test "a node without a name is ready, and stays so when it gets one" do
    a = start("a", distributed: false)
    start_tree(a, [{ClusterHost, query: :ignore, readiness: true}, @child])
    assert ready(a) == [:nonode@nohost]
    {:ok, _} = call(a, :net_kernel, :start, [[a.name, :longnames]])
    wait_for_ready([a], [a])
  end
end
