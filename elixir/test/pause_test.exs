defmodule PauseTest do
  @moduledoc """
  If a node is connected again immediately after a pause, `global` of OTP 25.2.3 and 29.0.1 disconnects the healthy nodes
  from each other. This happens with libcluster 3.5.0.
  """
  use ExUnit.Case, async: true
  import TestNode

  test "a paused node costs the healthy nodes no connection" do
    unique = System.unique_integer([:positive])
    [new | first] = names = for name <- ~w(new paused a b c), do: "#{name}#{unique}@127.0.0.1"
    options = [topologies: [shop: [strategy: "epmd", config: [hosts: names]]]]
    start = &start_clustered(&1, options, arguments: ~w(-kernel net_ticktime 8))
    [paused | healthy] = nodes = Enum.map(first, start)
    wait_for_cluster(nodes)
    # While `global` exchanges names with new nodes, its own messages connect a node that continues.
    for node <- nodes, do: :ok = call(node, :global, :sync, [])
    Enum.each(healthy, &follow/1)

    {_, 0} = System.cmd("kill", ["-STOP", "#{paused.pid}"])
    wait_for_cluster(healthy)
    # This node has not lost a connection.
    all = [start.(new) | healthy]
    wait_for_cluster(all)

    for node <- all,
        do: wait_until(fn -> call(node, ClusterHost, :explain, [paused.name]) =~ "may be paused" end)

    {_, 0} = System.cmd("kill", ["-CONT", "#{paused.pid}"])

    wait_for_cluster([paused | all])

    for node <- healthy do
      assert call(node, :global, :sync, []) == :ok
      assert call(node, ClusterHost, :await_members, [5, 60_000]) == :ok
      assert Enum.uniq(Keyword.get_values(events(node), :node_down)) == [paused.name]
    end
  end
end
