defmodule LargeClusterTest do
  @moduledoc """
  No small step reads all members. The tests count reductions, the VM's unit of work, so they don't depend on the clock.
  Reading a member takes at least one.
  """
  use ExUnit.Case, async: true
  import TestNode

  @moduletag :tmp_dir
  @members 2_000

  # Nodes that aren't ready are never dialed.
  defp start_among_many(directory) do
    path = Path.join(directory, "nodes.json")
    nodes = for number <- 1..@members, do: %{name: "idle#{number}@127.0.0.1", ready: false}
    File.write!(path, :cluster_host_json.encode(nodes))
    node = start_clustered("a", topologies: [shop: [strategy: "file", config: [path: path]]])
    wait_until(fn -> length(others(node)) == @members end)
    node
  end

  test "telemetry's counts don't read the members", %{tmp_dir: directory} do
    a = start_among_many(directory)

    define(a, """
    defmodule :telemetry do
      def execute([_, :members], counts, _), do: :persistent_term.put(:counts, counts)
      def execute(_, _, _), do: :ok
    end
    """)

    next_counts = fn ->
      call(a, :persistent_term, :erase, [:counts])
      wait_until(fn -> call(a, :persistent_term, :get, [:counts, nil]) end)
    end

    assert %{discovered: @members, up: 1, down: 0, leaving: 0} = counts = next_counts.()
    assert counts.total == @members + 1
    assert work(a, :cluster_host, next_counts) < @members
  end

  test "await_members neither reads the members nor polls", %{tmp_dir: directory} do
    a = start_among_many(directory)

    for {count, result} <- [{1, :ok}, {2, {:error, :timeout}}] do
      await = fn -> assert call(a, ClusterHost, :await_members, [count, 200]) == result end
      assert work(a, :cluster_host, await) < @members
    end

    waiter = call(a, :erlang, :spawn, [:cluster_host, :await_members, [2, 600_000]])
    wait_until(fn -> work(a, waiter, fn -> Process.sleep(200) end) == 0 end)
  end

  test "a member that turns out to be no Erlang node is neither listed nor counted" do
    member = %{"name" => "web@127.0.0.1", "state" => "up", "topologies" => []}
    foreign = Map.put(member, "evidence", %{"foreign" => true})

    census = :cluster_host_census.set(member["name"], member, :cluster_host_census.new())
    assert :cluster_host_census.members(census) == [member]
    assert %{up: 1, total: 1} = :cluster_host_census.states(census)

    census = :cluster_host_census.set(member["name"], foreign, census)
    assert :cluster_host_census.members(census) == []
    assert %{up: 0, total: 0} = :cluster_host_census.states(census)
  end
end
