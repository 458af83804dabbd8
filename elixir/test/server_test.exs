defmodule ServerTest do
  @moduledoc "The running server: its members stay true, and it behaves like other processes of OTP."
  use ExUnit.Case, async: true
  import TestNode

  @secret "hunter2-hunter2"

  setup do
    config = [
      multicast_if: "127.0.0.1",
      secret: "#{@secret}#{System.unique_integer()}",
      heartbeat_interval: 500
    ]

    %{options: [topologies: [shop: [strategy: "gossip", config: config]]]}
  end

  defp start_two(options) do
    nodes = for name <- ~w(a b), do: start_clustered(name, options)
    for node <- nodes, do: assert(call(node, ClusterHost, :await_members, [2, 60_000]) == :ok)
    nodes
  end

  defp state(node, other) do
    Enum.find_value(call(node, ClusterHost, :members, []), &(&1.name == other.name && &1.state))
  end

  # Loads a module with one function, given in Erlang, on a node.
  defp load(node, module, function) do
    {:ok, tokens, _} = :erl_scan.string(to_charlist(function))
    {:ok, {:function, _, name, arity, _} = form} = :erl_parse.parse_form(tokens)

    {:ok, _, code} =
      :compile.forms([{:attribute, 1, :module, module}, {:attribute, 1, :export, [{name, arity}]}, form])

    {:module, _} = call(node, :code, :load_binary, [module, ~c"test", code])
  end

  test "draining and attributes reach other nodes, and outlast a restart of the daemon", %{options: options} do
    [a, b] = start_two(options)
    assert call(b, ClusterHost, :drain, []) == :ok
    assert call(b, ClusterHost, :set_attributes, [[role: :api, weight: 2]]) == :ok
    assert {:error, text} = call(b, ClusterHost, :set_attributes, [[notes: String.duplicate("x", 1000)]])
    assert text =~ "remove or shorten attributes"
    daemon = daemon(b)
    kill([daemon])
    wait_for_end(daemon)
    wait_until(fn -> call(b, ClusterHost, :set_attributes, [[weight: nil]]) == :ok end)
    member = fn -> Enum.find(call(a, ClusterHost, :members, []), &(&1.name == b.name)) end

    wait_until(fn ->
      match?(%{state: :leaving, attributes: all} when all == %{"role" => "api"}, member.())
    end)

    assert member.().reason_code == :draining
    assert others(a) == [b.name]
    assert call(b, ClusterHost, :cancel_drain, []) == :ok
    wait_until(fn -> state(a, b) == :up end)
  end

  test "the failure detector reports a frozen daemon, and closes no connection", %{options: options} do
    [a, b] = start_two([failure_detector: true] ++ options)
    wait_until(fn -> call(a, ClusterHost, :explain, [b.name]) =~ "failure detector\n  alive" end)
    {_, 0} = System.cmd("sh", ["-c", "kill -STOP #{daemon(b)}"])
    wait_until(fn -> state(a, b) == :down end)
    assert others(a) == [b.name]
    # The package replaces a daemon that hangs.
    wait_until(fn -> state(a, b) == :up end)
  end

  test "the node is alone while the distribution is stopped", %{options: options} do
    [_, b] = start_two(options)
    # Only a distribution that was started at run time can be stopped.
    {:ok, peer, _} =
      :peer.start_link(%{connection: :standard_io, wait_boot: 60_000, args: [~c"-setcookie", ~c"test"]})

    c = %{peer: peer, name: :"c#{System.unique_integer([:positive])}@127.0.0.1"}
    call(c, :code, :add_paths, [call(b, :code, :get_path, [])])
    {:ok, _} = call(c, :net_kernel, :start, [[c.name, :longnames]])
    start_child(c, ClusterHost.child_spec(options))
    assert call(c, ClusterHost, :await_members, [3, 60_000]) == :ok
    follow(c)

    :ok = call(c, :net_kernel, :stop, [])
    wait_until(fn -> match?([%{name: :nonode@nohost}], call(c, ClusterHost, :members, [])) end)
    assert for({type, node} <- events(c), node == b.name, do: type) == [:node_down, :node_left]
    {:ok, _} = call(c, :net_kernel, :start, [[c.name, :longnames]])
    assert call(c, ClusterHost, :await_members, [3, 60_000]) == :ok
  end

  test "the daemon outlasts the SIGTERM that systemd sends to the whole service", %{options: options} do
    a = start_clustered("a", options ++ [start_timeout: 600_000])
    signalled = daemon(a)
    {_, 0} = System.cmd("kill", ["-TERM", "#{signalled}"])

    start_clustered("b", options)
    assert call(a, ClusterHost, :await_members, [2, 60_000]) == :ok
    assert daemon(a) == signalled
  end

  test "a cluster-host that hangs is replaced", %{options: options} do
    [a, b] = start_two(options)
    follow(a)
    frozen = daemon(a)
    {_, 0} = System.cmd("kill", ["-STOP", "#{frozen}"])
    kill([b.pid])
    wait_until(fn -> state(a, b) == :down end)
    assert daemon(a) == frozen
    assert state(a, a) == :up
    assert call(a, ClusterHost, :await_members, [2, 0]) == {:error, :timeout}
    assert call(a, ClusterHost, :explain, [b.name]) =~ "cluster-host does not"
    wait_for_end(frozen)
    wait_for_log(a, "cluster-host did not answer")
    wait_until(fn -> {:node_down, b.name} in events(a) end)
  end

  # Returns a task that waits for the result, once the server knows about the wait.
  defp begin_to_await(node, count) do
    # An earlier caller that has timed out is only forgotten once the server has read its mailbox.
    call(node, ClusterHost, :members, [])
    before = monitors(node)
    task = Task.async(fn -> call(node, ClusterHost, :await_members, [count, 1_000_000_000_000]) end)
    wait_until(fn -> monitors(node) > before end)
    task
  end

  defp monitors(node) do
    {:monitors, monitors} =
      call(node, Process, :info, [call(node, Process, :whereis, [:cluster_host]), :monitors])

    length(monitors)
  end

  test "each caller of await_members returns at its own count, even after a crash of the server", %{
    options: options
  } do
    a = start_clustered("a", options)
    [two, three] = for count <- [2, 3], do: begin_to_await(a, count)
    start_clustered("b", options)
    assert Task.await(two, :infinity) == :ok
    assert Task.yield(three, 0) == nil

    :ok = call(a, :sys, :terminate, [:cluster_host, :crash])
    start_clustered("c", options)
    assert Task.await(three, :infinity) == :ok
  end

  test "the server forgets a caller of await_members that times out", %{options: options} do
    a = start_clustered("a", options)
    {:ok, caller} = call(a, Agent, :start, [:cluster_host, :await_members, [2, 0]])
    assert call(a, Agent, :get, [caller, Function, :identity, []]) == {:error, :timeout}
    wait_until(fn -> monitors(a) == 0 end)
  end

  @tag :tmp_dir
  test "without cluster-host, await_members follows Erlang's connections", %{tmp_dir: directory} do
    program = Path.join(directory, "cluster-host")
    install = fn -> File.ln_s!(Application.app_dir(:cluster_host, "priv/cluster-host"), program) end
    install.()
    b = start("b")

    a =
      start_clustered("a", topologies: [shop: [strategy: "epmd", config: [hosts: [b.name]]]], program: program)

    assert call(a, ClusterHost, :await_members, [2, 60_000]) == :ok
    File.rm!(program)
    kill([daemon(a)])
    wait_for_log(a, "no such file or directory")
    assert call(a, ClusterHost, :await_members, [2, 0]) == :ok

    assert call(a, :erlang, :disconnect_node, [b.name])
    assert call(a, :net_kernel, :connect_node, [start("stranger", arguments: ["-hidden"]).name])
    assert call(a, ClusterHost, :await_members, [2, 0]) == {:error, :timeout}

    waiter = begin_to_await(a, 2)
    assert call(a, :net_kernel, :connect_node, [b.name])
    assert Task.await(waiter, :infinity) == :ok

    # The next daemon starts out with the old members.
    kill([b.pid])
    wait_for_cluster([a])
    follow(a)
    waiter = begin_to_await(a, 2)
    install.()
    wait_until(fn -> {:node_down, b.name} in events(a) end)
    assert Task.shutdown(waiter) == nil
  end

  test "await_members doesn't count a lost node that cluster-host still takes for up", %{options: options} do
    [a, b] = start_two(options)
    frozen = daemon(a)
    {_, 0} = System.cmd("kill", ["-STOP", "#{frozen}"])
    kill([b.pid])
    wait_for_cluster([a])

    assert call(a, ClusterHost, :await_members, [2, 0]) == {:error, :timeout}
    assert call(a, ClusterHost, :await_members, [1, 0]) == :ok
    {_, 0} = System.cmd("kill", ["-CONT", "#{frozen}"])
  end

  test "a lost connection is reported, however many messages wait for cluster-host", %{options: options} do
    # No list of the connections repairs a lost message.
    [a, b] = start_two(put_in(options[:topologies][:shop][:opts], list_interval: "1h"))
    follow(a)
    frozen = daemon(a)
    {_, 0} = System.cmd("kill", ["-STOP", "#{frozen}"])
    # A pipe of Linux holds 64 KiB.
    other = {:nodedown, :"#{String.duplicate("x", 200)}@127.0.0.1", [nodedown_reason: :connection_closed]}

    call(a, :lists, :zipwith, [
      &:erlang.send/2,
      List.duplicate(:cluster_host, 1000),
      List.duplicate(other, 1000)
    ])

    kill([b.pid])
    wait_for_cluster([a])
    System.cmd("kill", ["-CONT", "#{frozen}"])
    wait_until(fn -> {:node_down, b.name} in events(a) end)
  end

  test "the status and crash reports contain no secret", %{options: options} do
    a = start("a")
    :ok = call(a, :logger, :set_primary_config, [:level, :info])
    :ok = call(a, :logger, :update_handler_config, [:default, %{filters: [], filter_default: :log}])
    start_child(a, ClusterHost.child_spec(options))
    refute inspect(call(a, :sys, :get_status, [:cluster_host]), limit: :infinity) =~ @secret
    :ok = call(a, :sys, :terminate, [:cluster_host, :crash])
    wait_until(fn -> log(a) =~ "child_terminated" end)
    refute log(a) =~ @secret
  end

  test "an unknown call is an error of the caller", %{options: options} do
    a = start_clustered("a", options)
    assert call(a, :gen_server, :call, [:cluster_host, :which_children]) == {:error, :unknown_call}
  end

  test "the child has the id ClusterHost", %{options: options} do
    assert Supervisor.child_spec({ClusterHost, options}, []).id == ClusterHost
  end

  test "a telemetry handler can call members()", %{options: options} do
    a = start("a")
    # The library telemetry 1.x calls the handlers in the process that calls `execute`.
    load(a, :telemetry, "execute(Event, _, _) -> persistent_term:put(Event, length(cluster_host:members())).")
    start_child(a, ClusterHost.child_spec(options))
    start_clustered("b", options)
    wait_until(fn -> call(a, :persistent_term, :get, [[:cluster_host, :node_up], 0]) == 2 end)
  end

  test "telemetry counts the members", %{options: options} do
    [a, b] = start_two(options)
    load(a, :telemetry, "execute(Event, Counts, Metadata) -> persistent_term:put(Event, {Counts, Metadata}).")
    :ok = call(b, ClusterHost, :drain, [])

    wait_until(fn ->
      match?(
        {%{total: 2, up: 1, leaving: 1, down: 0, discovered: 0}, %{name: :cluster_host}},
        call(a, :persistent_term, :get, [[:cluster_host, :members], nil])
      )
    end)
  end

  test "a connect function that never returns leaves no process" do
    a = start("a")

    load(
      a,
      :stuck,
      "connect(_) -> persistent_term:put(stuck, [self() | persistent_term:get(stuck, [])]), timer:sleep(infinity)."
    )

    topology = [
      strategy: "epmd",
      config: [hosts: ["b@127.0.0.1"]],
      connect: {:stuck, :connect, []},
      opts: [deadline: "200ms"]
    ]

    start_child(a, ClusterHost.child_spec(topologies: [shop: topology]))
    callers = fn -> call(a, :persistent_term, :get, [:stuck, []]) end
    wait_until(fn -> length(callers.()) >= 2 end)
    refute call(a, :erlang, :is_process_alive, [List.last(callers.())])
  end

  test "the exit reason of a connect function is logged without its values" do
    a = start("a")
    load(a, :exits, ~s[connect(_) -> exit(self(), {denied, "#{@secret}"}), timer:sleep(infinity).])
    topology = [strategy: "epmd", config: [hosts: ["b@127.0.0.1"]], connect: {:exits, :connect, []}]
    start_child(a, ClusterHost.child_spec(topologies: [shop: topology]))
    wait_for_log(a, "the process of the function ended: denied")
    refute log(a) =~ @secret
  end

  test "with only topologies that libcluster runs, no warning reports a missing topology" do
    a = start("a")
    # The package only checks that both modules exist, and starts the supervisor.
    load(a, Cluster.Supervisor, "start_link(_) -> ignore.")
    load(a, Shop.Strategy, "start_link(_) -> ignore.")

    start_child(
      a,
      ClusterHost.child_spec(topologies: [shop: [strategy: Shop.Strategy]], start_timeout: 600_000)
    )

    refute log(a) =~ "without a topology"
    start_child(a, %{ClusterHost.child_spec(topologies: []) | id: :empty})
    wait_for_log(a, "without a topology")
  end

  test "without a leave message, a stop causes no warning, and a later crash does" do
    b = start_clustered("b", topologies: [])
    options = [topologies: [shop: [strategy: "epmd", config: [hosts: [b.name]]]]]
    a = start_clustered("a", options)
    assert call(a, ClusterHost, :await_members, [2, 60_000]) == :ok
    follow(a)
    stop(b)
    wait_until(fn -> {:connect_failed, b.name} in events(a) end)
    b = start_clustered("#{b.name}", topologies: [shop: [strategy: "epmd", config: [hosts: [a.name]]]])
    wait_until(fn -> state(a, b) == :up end)
    refute log(a) =~ ~r/node down|cannot connect/
    kill([b.pid])
    wait_for_log(a, "node down")
  end

  test "a node that leaves causes no warning", %{options: options} do
    [a, b] = start_two(options)
    stop(b)
    wait_until(fn -> state(a, b) == nil end)
    wait_for_cluster([a])
    refute log(a) =~ "node down"
    refute File.read!(b.log) =~ "cluster-host"
  end

  test "without disconnect_after, the server doesn't list all connections when one changes" do
    b = start("b")
    a = start_clustered("a", topologies: [shop: [strategy: "epmd", config: [hosts: [b.name]]]])
    wait_until(fn -> state(a, b) == :up end)
    assert call(a, :erlang, :trace_pattern, [{:erlang, :nodes, 0}, true, [:local]]) == 1
    tracer = call(a, :erlang, :spawn, [:timer, :sleep, [:infinity]])
    call(a, :erlang, :trace, [call(a, Process, :whereis, [:cluster_host]), true, [:call, tracer: tracer]])
    follow(a)

    assert call(a, :erlang, :disconnect_node, [b.name])
    wait_until(fn -> {:node_up, b.name} in events(a) end)
    assert call(a, Process, :info, [tracer, :messages]) == {:messages, []}
  end
end
