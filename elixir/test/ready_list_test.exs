defmodule ReadyListTest do
  @moduledoc """
  The process behind `ClusterHost.ready_nodes/0`, without a daemon. The test sends the daemon's events itself, and a peer
  plays dead by staying connected without answering, as a machine does after a power loss.
  """
  use ExUnit.Case, async: true
  import TestNode

  @server """
  defmodule NewServer do
    use GenServer

    def init(nil), do: {:ok, nil}
    def handle_call(:subscribe, _, nil), do: {:reply, :ok, nil}
    def handle_call(:members, _, nil), do: {:reply, [], nil}
    def handle_cast(_, nil), do: {:noreply, nil}
  end
  """

  setup do
    [a, peer] = for name <- ~w(a peer), do: start(name)
    define(a, @server)
    {:ok, server} = call(a, GenServer, :start, [NewServer, nil])
    start_child(a, %{id: :list, start: {:cluster_host_readiness, :start_link, [false]}})

    # Each answer involves `init`, which this agent suspends and resumes.
    {:ok, switch} = call(peer, Agent, :start, [:erlang, :whereis, [:init]])
    call(peer, :persistent_term, :put, [:cluster_host_is_ready, true])
    assert call(a, :net_kernel, :connect_node, [peer.name])

    world = %{a: a, peer: peer, server: server, switch: switch}
    wait_until(fn -> ready?(world) end)
    %{world: Map.merge(world, %{life: :alive, member?: true, draining?: false})}
  end

  test "a dead node stays out until it returns, in every order of events", %{world: world} do
    for order <- permutations([:death, :removal, :drain, :return, :restart]) do
      Enum.reduce(order ++ [:return, :reset], world, fn step, world ->
        world = play(step, world)

        # Nobody notices the death of a node that is no longer a member, so `:dead` promises nothing.
        case world.life do
          :known_dead -> refute ready?(world), "ready after #{step} in #{inspect(order)}"
          :alive -> assert settled_ready?(world) != world.draining?, "after #{step} in #{inspect(order)}"
          :dead -> :ok
        end

        world
      end)
    end
  end

  test "a member that dies before it was ever up is not ready", %{world: world} do
    for code <- [:unreachable, :frozen] do
      report(world, %{state: :discovered, reason_code: code})
      refute ready?(world)
    end
  end

  test "one member's event doesn't read the other members", %{world: world} do
    down = %{state: :down, reason_code: :unreachable}
    events = for number <- 1..2_000, do: {:cluster_host, %{node: :"down#{number}@127.0.0.1", member: down}}
    names = List.duplicate(:cluster_host_readiness, length(events))
    call(world.a, :lists, :zipwith, [&:erlang.send/2, names, events])

    assert work(world.a, :cluster_host_readiness, fn -> tell(world, hd(events)) end) < length(events)
    assert ready?(world)
  end

  test "the wait for answers doesn't poll, and ends when the last node answers or is lost", %{world: world} do
    for finish <- [fn -> switch(world, :resume_process) end, fn -> kill([world.peer.pid]) end] do
      switch(world, :suspend_process)
      tell(world, {:ask, world.peer.name})
      waiter = call(world.a, :erlang, :spawn, [:cluster_host_readiness, :await_answers, []])
      wait_until(fn -> work(world.a, waiter, fn -> Process.sleep(50) end) == 0 end)

      finish.()
      wait_until(fn -> not call(world.a, Process, :alive?, [waiter]) end)
    end
  end

  defp play(:death, world) do
    switch(world, :suspend_process)
    report(world, %{state: :down, reason_code: :unreachable})
    %{world | life: if(world.member?, do: :known_dead, else: :dead)}
  end

  defp play(:removal, world) do
    report(world, %{state: :down, reason_code: :missing})
    report(world, nil)
    %{world | member?: false}
  end

  defp play(:drain, world) do
    report(world, %{state: :leaving, reason_code: :draining})
    set_answer(world, false)
    %{world | draining?: true}
  end

  defp play(:return, world) do
    if world.life != :alive, do: switch(world, :resume_process)
    report(world, %{state: if(world.draining?, do: :leaving, else: :up)})
    %{world | life: :alive}
  end

  # In the worst case, the new daemon knows nothing, and trusts the connection.
  defp play(:restart, world) do
    :ok = call(world.a, :cluster_host_readiness, :follow, [world.server])
    report(world, %{state: :up})
    world
  end

  defp play(:reset, world) do
    world = %{world | member?: true, draining?: false}
    set_answer(world, true)
    report(world, %{state: :up})
    world
  end

  defp switch(world, function),
    do: true = call(world.peer, Agent, :get, [world.switch, :erlang, function, []])

  defp set_answer(world, answer) do
    call(world.peer, :persistent_term, :put, [:cluster_host_is_ready, answer])
    tell(world, {:ask, world.peer.name})
  end

  defp report(%{member?: false}, _), do: :ok
  defp report(world, member), do: tell(world, {:cluster_host, %{node: world.peer.name, member: member}})

  defp tell(world, message) do
    call(world.a, :erlang, :send, [:cluster_host_readiness, message])
    call(world.a, :sys, :get_state, [:cluster_host_readiness, :infinity])
  end

  defp ready?(world), do: world.peer.name in call(world.a, ClusterHost, :ready_nodes, [])

  defp settled_ready?(world) do
    :ok = call(world.a, :cluster_host_readiness, :await_answers, [])
    ready?(world)
  end

  defp permutations([]), do: [[]]
  defp permutations(steps), do: for(step <- steps, rest <- permutations(steps -- [step]), do: [step | rest])
end
