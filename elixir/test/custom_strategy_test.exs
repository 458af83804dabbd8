defmodule CustomStrategyTest do
  @moduledoc "Strategies that are written in Elixir, and `ClusterHost.Strategy` under libcluster's supervisor."
  use ExUnit.Case, async: true
  import TestNode

  # Longer than the time limit of a call to a node, so a start that waits for it fails the test.
  @never 600_000

  # An attempt with this function lasts until the test ends its process.
  @gate "defmodule Gate do def connect(_), do: Process.register(self(), :attempt) && Process.sleep(:infinity) end"

  defp own(config, more \\ []), do: [topologies: [own: [strategy: Shop.Strategy, config: config] ++ more]]

  defp start_own(name, options) do
    node = TestLibcluster.start(name)
    start_child(node, ClusterHost.child_spec(options ++ [start_timeout: @never]))
    node
  end

  defp wait_for_state(node, other, state), do: wait_until(fn -> member(node, other)[:state] == state end)

  test "its nodes are members, with events, draining and disconnect_after" do
    guarded = [failure_detector: [disconnect_after: 3_000]]
    a = start_own("a", own([nodes: []], prune: [after: 0]) ++ guarded)
    follow(a)
    b = start_own("b", own(nodes: [a.name]) ++ guarded)
    assert others(b) == [a.name]

    # `b` has connected first, and `a` must still hear about it from its strategy.
    assert others(a) == []
    assert call(a, Shop.Strategy, :connect, [[b.name]]) == :ok
    wait_until(fn -> {:node_up, b.name} in events(a) end)
    wait_until(fn -> call(a, ClusterHost, :disconnect_status, []).status == :in_effect end)

    # This strategy never asks twice, so the list has to outlast the daemon.
    kill([daemon(a)])
    :ok = call(b, ClusterHost, :drain, [])
    wait_for_state(a, b, :leaving)
    :ok = call(b, ClusterHost, :cancel_drain, [])
    wait_for_state(a, b, :up)

    assert call(a, Shop.Strategy, :disconnect, [[b.name]]) == :ok
    wait_until(fn -> {:node_left, b.name} in events(a) end)

    kill([a.pid])
    wait_for_state(b, a, :down)
    returned = start("#{a.name}")
    wait_for_cluster([returned, b])
  end

  test "the user's functions make the connections, and the strategy learns the outcome" do
    a = TestLibcluster.start("a")
    b = start("b")
    functions = [connect: {:net_kernel, :hidden_connect_node, []}, list_nodes: {:erlang, :nodes, [:hidden]}]
    start_child(a, ClusterHost.child_spec(own([nodes: []], functions)))

    assert {:error, failed} = call(a, Shop.Strategy, :connect, [[:"absent@127.0.0.1", :"no name", b.name]])
    assert Enum.sort(Keyword.keys(failed)) == [:"absent@127.0.0.1", :"no name"]
    assert call(a, :erlang, :nodes, [:hidden]) == [b.name]
    assert others(a) == [:"absent@127.0.0.1", b.name]
  end

  test "the start waits for a lookup that follows init, and for the global names behind it" do
    a = start("a")
    :yes = call(a, :global, :register_name, [:singleton, call(a, :erlang, :whereis, [:init])])
    b = TestLibcluster.start("b")
    next = {Agent, :start_link, [:global, :registered_names, [], [name: :next]]}
    options = own(nodes: [a.name], delay: 400) ++ [start_timeout: @never]
    start_tree(b, [{ClusterHost, options}, %{id: :next, start: next}])
    assert call(b, :sys, :get_state, [:next]) == [:singleton]
  end

  test "with await_peer, the start waits until a node connects, and for the global names behind it" do
    a = start("a")
    :yes = call(a, :global, :register_name, [:singleton, call(a, :erlang, :whereis, [:init])])
    b = TestLibcluster.start("b")
    next = {Agent, :start_link, [:global, :registered_names, [], [name: :next]]}
    options = own(nodes: []) ++ [await_peer: @never, start_timeout: @never]
    children = [{ClusterHost, options}, %{id: :next, start: next}]
    starting = Task.async(fn -> start_tree(b, children) end)

    # The strategy has found nobody. `a` responds only once the start has nothing else left to wait for.
    wait_until(fn -> awaits_peer?(b) end)
    assert call(a, :net_kernel, :connect_node, [b.name])
    Task.await(starting, :infinity)
    assert call(b, :sys, :get_state, [:next]) == [:singleton]
  end

  test "with await_peer, another newcomer doesn't count as a peer" do
    a = start("a")
    :yes = call(a, :global, :register_name, [:singleton, call(a, :erlang, :whereis, [:init])])
    [b, c] = newcomers = Enum.map(~w(b c), &TestLibcluster.start/1)
    next = {Agent, :start_link, [:global, :registered_names, [], [name: :next]]}
    options = own(nodes: []) ++ [await_peer: @never, start_timeout: @never]
    children = [{ClusterHost, options}, %{id: :next, start: next}]
    starts = for node <- newcomers, do: Task.async(fn -> start_tree(node, children) end)

    wait_until(fn -> Enum.all?(newcomers, &awaits_peer?/1) end)
    assert call(b, :net_kernel, :connect_node, [c.name])
    assert Task.yield_many(starts, 500) == Enum.map(starts, &{&1, nil})

    assert call(a, :net_kernel, :connect_node, [b.name])
    Task.await_many(starts, :infinity)
    for node <- newcomers, do: assert(call(node, :sys, :get_state, [:next]) == [:singleton])
  end

  test "with await_peer, the start doesn't poll, and ends when another newcomer has stopped waiting" do
    [b, c] = newcomers = Enum.map(~w(b c), &TestLibcluster.start/1)
    spec = ClusterHost.child_spec(own(nodes: []) ++ [await_peer: @never, start_timeout: @never])
    starts = for node <- newcomers, do: Task.async(fn -> start_child(node, spec) end)
    wait_until(fn -> Enum.all?(newcomers, &awaits_peer?/1) end)
    assert call(b, :net_kernel, :connect_node, [c.name])
    waiter = wait_until(fn -> peer_waiter(b) end)
    wait_until(fn -> work(b, waiter, fn -> Process.sleep(50) end) == 0 end)
    assert Task.yield_many(starts, 0) == Enum.map(starts, &{&1, nil})

    # That is what happens at its time limit.
    call(c, Process, :exit, [wait_until(fn -> peer_waiter(c) end), :kill])
    Task.await_many(starts, :infinity)
  end

  defp awaits_peer?(node), do: peer_waiter(node) != nil

  defp peer_waiter(node) do
    code = """
    waiting = {:current_function, {:cluster_host_start, :ask_new_nodes, 0}}
    Enum.find(Process.list(), &(Process.info(&1, :current_function) == waiting))
    """

    elem(call(node, Code, :eval_string, [code]), 0)
  end

  test "with await_peer, a first node starts at the time limit, and a cluster of one doesn't wait" do
    first = TestLibcluster.start("first")
    :ok = call(first, :logger, :set_primary_config, [:level, :info])
    start_child(first, ClusterHost.child_spec(own(nodes: []) ++ [await_peer: 100, start_timeout: @never]))
    assert log(first) =~ "no node connected within 100 ms (await_peer)"

    start_clustered("alone", query: :ignore, await_peer: @never)
  end

  test "nodes that never answer don't hold up a strategy's init beyond start_timeout" do
    a = TestLibcluster.start("a")
    define(a, "defmodule Stuck do def connect(_), do: Process.sleep(:infinity) end")
    # Waiting for each of them in turn would exceed the time limit of the call.
    nodes = for number <- 1..20, do: :"stuck#{number}@127.0.0.1"

    start_child(
      a,
      ClusterHost.child_spec(own([nodes: nodes], connect: {Stuck, :connect, []}) ++ [start_timeout: 300])
    )

    assert log(a) =~ "(start_timeout), before each node was tried"
    wait_until(fn -> others(a) == Enum.sort(nodes) end)
  end

  test "a strategy that ignores list_nodes has the nodes that connect to it" do
    [early, late] = for name <- ~w(early late), do: start(name)
    a = TestLibcluster.start("a")
    assert call(early, :net_kernel, :connect_node, [a.name])
    start_child(a, ClusterHost.child_spec(own([], prune: [after: 0])))
    assert call(late, :net_kernel, :connect_node, [a.name])
    wait_until(fn -> others(a) == [early.name, late.name] end)

    # The strategy's first event concerns another node, so it says nothing about these two.
    asked_for = start("asked")
    assert call(a, Shop.Strategy, :connect, [[asked_for.name]]) == :ok
    wait_for_state(a, asked_for, :up)
    assert others(a) == [asked_for.name, early.name, late.name]
  end

  test "a connection that the strategy has made and closed itself stays closed" do
    a = start_own("a", own([], prune: [after: 0]))
    b = start("b")
    assert call(a, :net_kernel, :connect_node, [b.name])
    wait_for_state(a, b, :up)

    assert call(a, :erlang, :disconnect_node, [b.name])
    wait_until(fn -> others(a) == [] end)
    assert call(a, :erlang, :nodes, []) == []
  end

  test "nodes that never answer don't keep the strategy from naming a living one" do
    b = start("b")
    a = TestLibcluster.start("a")

    define(a, """
    defmodule Slow do
      def connect(#{inspect(b.name)} = node), do: Node.connect(node)
      def connect(_), do: Process.sleep(3_000) && false
    end
    """)

    # Waiting for each of them in turn would take a minute.
    nodes = for(number <- 1..20, do: :"a#{number}@127.0.0.1") ++ [b.name]
    options = own([nodes: nodes, delay: 0], connect: {Slow, :connect, []}) ++ [start_timeout: 40_000]
    start_child(a, ClusterHost.child_spec(options))
    assert call(a, :erlang, :nodes, []) == [b.name]
  end

  test "the start awaits an attempt without polling, until it ends or the strategy drops the node" do
    gated = [connect: {Gate, :connect, []}, opts: [deadline: "10m"]]
    options = own([nodes: [:"gated@127.0.0.1"]], gated) ++ [start_timeout: @never]

    for finish <- [
          &call(&1, Process, :exit, [call(&1, Process, :whereis, [:attempt]), :kill]),
          &drop(&1, :"gated@127.0.0.1")
        ] do
      a = TestLibcluster.start("a")
      define(a, @gate)
      starting = Task.async(fn -> start_child(a, ClusterHost.child_spec(options)) end)
      wait_until(fn -> call(a, Process, :whereis, [:attempt]) end)

      # The strategy answers once its own call of `connect` has given up.
      call(a, :sys, :get_state, [Shop.Strategy, :infinity])
      waiter = wait_until(fn -> List.first(callers(a, source(a))) end)
      wait_until(fn -> work(a, waiter, fn -> Process.sleep(50) end) == 0 end)
      assert Task.yield(starting, 0) == nil

      finish.(a)
      Task.await(starting, :infinity)
    end
  end

  test "the list isn't written for a node that doesn't change it" do
    [early, stranger] = for name <- ~w(early stranger), do: start(name, arguments: ~w(-connect_all false))
    a = TestLibcluster.start("a", arguments: ~w(-connect_all false))
    assert call(early, :net_kernel, :connect_node, [a.name])
    start_child(a, ClusterHost.child_spec(own([])))
    assert call(a, Shop.Strategy, :connect, [[]]) == :ok
    source = source(a)
    assert call(a, :erlang, :trace_pattern, [{:file, :rename, 2}, true, [:call_count]]) == 1

    # The list is also written every 5 s, so one round without a write is enough.
    wait_until(fn ->
      call(a, :erlang, :trace_pattern, [{:file, :rename, 2}, :restart, [:call_count]])
      assert call(a, :net_kernel, :connect_node, [stranger.name])
      assert drop(a, stranger.name)
      assert call(a, :erlang, :disconnect_node, [stranger.name])
      call(a, :sys, :statistics, [source, :get])
      call(a, :erlang, :trace_info, [{:file, :rename, 2}, :call_count]) == {:call_count, 0}
    end)
  end

  defp source(node) do
    name = Enum.find(call(node, Process, :registered, []), &String.starts_with?("#{&1}", "cluster_host-"))
    call(node, Process, :whereis, [name])
  end

  # `Shop.Strategy.disconnect` leaves out the nodes that aren't connected.
  defp drop(node, other) do
    {module, function, arguments} = call(node, :sys, :get_state, [Shop.Strategy]).disconnect
    call(node, module, function, arguments ++ [other])
  end

  # A call monitors its server, and so does `cluster_host` with each subscriber.
  defp callers(node, server) do
    {:monitored_by, all} = call(node, Process, :info, [server, :monitored_by])

    for pid <- all,
        is_pid(pid),
        call(node, Process, :info, [pid, :registered_name]) == {:registered_name, []},
        do: pid
  end

  test "the restart limits of libcluster's supervisor apply" do
    a = TestLibcluster.start("a")
    start_child(a, ClusterHost.child_spec([own([])[:topologies], [max_restarts: 1_000]]))
    server = call(a, :erlang, :whereis, [:cluster_host])

    for _ <- 1..30 do
      strategy = call(a, Process, :whereis, [Shop.Strategy])
      call(a, Process, :exit, [strategy, :kill])
      wait_until(fn -> call(a, Process, :whereis, [Shop.Strategy]) not in [nil, strategy] end)
    end

    assert call(a, :erlang, :whereis, [:cluster_host]) == server
  end

  test "a lost node stays listed for longer than Erlang's tick would wait, but not for good" do
    assert :cluster_host_source.listed(%{lost: 0}, 90_000) == [:lost]
    assert :cluster_host_source.listed(%{lost: 0, asked_for_again: 60_000}, 120_000) == [:asked_for_again]
  end

  @tag :tmp_dir
  test "the list is private, survives its removal, and ends with the node", %{tmp_dir: directory} do
    a = TestLibcluster.start("a", env: [{~c"TMPDIR", to_charlist(directory)}])
    start_child(a, ClusterHost.child_spec(own(nodes: [])))
    [list] = Path.wildcard("#{directory}/*")
    assert Bitwise.band(File.stat!(list).mode, 0o777) == 0o700

    File.rm_rf!(list)
    b = start("b")
    call(a, Shop.Strategy, :connect, [[b.name]])
    wait_for_cluster([a, b])
    stop(a)
    assert File.ls!(directory) == []
  end

  # That is how `mix test` ends.
  @tag :tmp_dir
  test "a node that halts leaves no directory behind", %{tmp_dir: directory} do
    a = TestLibcluster.start("a", distributed: false, env: [{~c"TMPDIR", to_charlist(directory)}])
    start_child(a, ClusterHost.child_spec(own(nodes: [])))
    assert [_] = File.ls!(directory)

    :peer.cast(a.peer, :erlang, :halt, [])
    wait_until(fn -> File.ls!(directory) == [] end)
  end

  describe "under Cluster.Supervisor" do
    defp ours(config, more \\ []),
      do: [
        shop:
          [
            strategy: ClusterHost.Strategy,
            config: [strategy: "epmd", config: [hosts: ["b@127.0.0.1"]]] ++ config
          ] ++ more
      ]

    defp supervisor(topologies, options \\ []),
      do: %{id: make_ref(), start: {Cluster.Supervisor, :start_link, [[topologies, options]]}}

    test "an option in config is applied" do
      a = TestLibcluster.start("a")
      start_child(a, supervisor(ours(failure_detector: true, readiness: true), name: Shop.Cluster))
      wait_until(fn -> call(a, ClusterHost, :explain, [:"b@127.0.0.1"]) =~ "unanswered" end)
      assert call(a, ClusterHost, :ready_nodes, []) == []
      refute log(a) =~ "drops"
    end

    test "the keys of libcluster's original README are not ours to refuse" do
      a = TestLibcluster.start("a")
      topologies = ours([], opts: [restart: :transient])
      :ok = call(a, :application, :set_env, [:libcluster, :topologies, topologies])
      start_child(a, supervisor(topologies))
      assert others(a) == [:"b@127.0.0.1"]
    end

    test "an option that libcluster would drop is an error" do
      a = TestLibcluster.start("a")
      start_tree(a, [])
      configured = ours([], failure_detector: true)
      :ok = call(a, :application, :set_env, [:libcluster, :topologies, configured])

      for {topologies, text} <- [
            {configured, "topologies.shop.failure_detector: Cluster.Supervisor drops this option"},
            {ours(failure_detector: [disconnect_after: 0]), "replace Cluster.Supervisor with ClusterHost"}
          ] do
        assert {:error, reason} = call(a, :supervisor, :start_child, [:tests, supervisor(topologies)])
        assert inspect(reason) =~ text
      end
    end

    test "the same topologies run once ClusterHost replaces the supervisor" do
      a = start_clustered("a", [ours([]), [failure_detector: [disconnect_after: 0]]])
      assert others(a) == [:"b@127.0.0.1"]

      left_behind = ClusterHost.child_spec([ours(readiness: true), [name: Other]])
      assert {:error, reason} = call(a, :supervisor, :start_child, [:tests, %{left_behind | id: :other}])
      assert inspect(reason) =~ "config.readiness: has no effect here"
    end
  end
end
