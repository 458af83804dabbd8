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

  test "a server that is behind has at most one list waiting for each query", %{tmp_dir: directory} do
    {a, publish} = start_with_service(directory)
    queries = for zone <- 1..5, do: [prefer: {:zone, zone}]
    for options <- queries, do: wait_for_version(a, options, 0)
    server = call(a, Process, :whereis, [:cluster_host])

    waiting = fn text ->
      {:messages, messages} = call(a, Process, :info, [server, :messages])
      Enum.count(for {_, {:data, {:eol, line}}} <- messages, line =~ text, do: line)
    end

    :ok = call(a, :sys, :suspend, [server])

    for version <- 1..5 do
      publish.(version)
      wait_until(fn -> waiting.(~s("node_updated")) >= version end)
    end

    assert waiting.(~s("type":"endpoints")) <= length(queries)
    :ok = call(a, :sys, :resume, [server])
    for options <- queries, do: wait_for_version(a, options, 5)
  end

  # Copying out of ETS takes no reductions, so this looks at what a lookup of the query could copy.
  test "watchers make no row longer, each get the changes, and leave nothing behind", %{tmp_dir: directory} do
    {a, publish} = start_with_service(directory)
    wait_for_version(a, [], 0)

    define(a, """
    defmodule Watchers do
      def start(count) do
        caller = self()

        for _ <- 1..count do
          pid = spawn(fn -> ClusterHost.watch("web"); send(caller, self()); await_change() end)
          receive do: (^pid -> pid)
        end
      end

      def running(pids), do: Enum.count(pids, &Process.alive?/1)

      def size(what) do
        server = Process.whereis(:cluster_host)
        tables = for table <- :ets.all(), :ets.info(table, :owner) == server, do: :ets.tab2list(table)
        :erts_debug.flat_size(if what == :tables, do: tables, else: Process.info(server, [:dictionary, :monitors]))
      end

      defp await_change do
        receive do: ({:cluster_host, %{result: {:ok, %{endpoints: [%{attributes: %{"version" => "1"}}]}}}} -> :ok)
      end
    end
    """)

    [tables, server] = for what <- [:tables, :server], do: call(a, Watchers, :size, [what])
    watchers = call(a, Watchers, :start, [@members])
    assert call(a, Watchers, :size, [:tables]) < tables + @members

    publish.(1)
    wait_until(fn -> call(a, Watchers, :running, [watchers]) == 0 end)
    wait_until(fn -> call(a, Watchers, :size, [:server]) < server + @members end)
  end

  # Returns a node, and a function that changes the attribute `version` of the only instance of `web`.
  defp start_with_service(directory) do
    path = Path.join(directory, "nodes.json")

    publish = fn version ->
      instance = %{name: "web@127.0.0.1", attributes: %{service: "web", version: "#{version}"}}
      File.write!(path <> ".new", :cluster_host_json.encode([instance]))
      File.rename!(path <> ".new", path)
    end

    publish.(0)

    {start_clustered("a", topologies: [web: [strategy: "file", config: [path: path], connect: "none"]]),
     publish}
  end

  defp wait_for_version(node, options, version) do
    version = "#{version}"

    wait_until(fn ->
      result = call(node, ClusterHost, :endpoints, ["web", options])
      match?({:ok, %{stale: false, endpoints: [%{attributes: %{"version" => ^version}}]}}, result)
    end)
  end
end
