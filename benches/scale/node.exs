# An Elixir node of the benchmark. embedded.py describes its input and output.
[file] = System.argv()
Logger.configure(level: :none)

defmodule Connections do
  @moduledoc "Stands in for Erlang's distribution, because the members are only names."
  def connect(node), do: :ets.insert(__MODULE__, {node})
  def disconnect(node), do: :ets.delete(__MODULE__, node)
  def list, do: :ets.select(__MODULE__, [{{:"$1"}, [], [:"$1"]}])
end

:ets.new(Connections, [:named_table, :public])

functions = [
  connect: {Connections, :connect, []},
  disconnect: {Connections, :disconnect, []},
  list_nodes: {Connections, :list, []}
]

config = [path: file, interval: "1h", file_bytes_max: 64 * 1024 * 1024]
topology = [strategy: "file", config: config, failure_detector: false] ++ functions

# A second list, which is empty until an operation needs a service that changes.
busy_file = Path.join(System.fetch_env!("HOME"), "busy.json")
File.write!(busy_file, "[]")
busy = [strategy: "file", config: [path: busy_file], connect: "none"]

{:ok, _} = ClusterHost.start_link(topologies: [long: topology, busy: busy], start_timeout: 600_000)
size = length(ClusterHost.members())
ClusterHost.subscribe()

daemons = for port <- Port.list(), {:os_pid, pid} when is_integer(pid) <- [Port.info(port, :os_pid)], do: pid
IO.puts(Enum.join([System.pid() | daemons], " "))

# Publishes 300 instances of `busy`, of which the first has a new version. Returns that version.
change_busy = fn ->
  version = "#{System.unique_integer([:positive])}"

  instances =
    for number <- 100..399 do
      attributes = %{service: "busy", version: if(number == 100, do: version, else: "0")}
      %{name: "busy#{number}@127.0.0.1", attributes: attributes}
    end

  File.write!(busy_file <> ".new", :cluster_host_json.encode(instances))
  File.rename!(busy_file <> ".new", busy_file)
  version
end

await_version = fn options, version ->
  Stream.interval(10)
  |> Enum.find(fn _ ->
    result = ClusterHost.endpoints("busy", options)
    match?({:ok, %{endpoints: [%{attributes: %{"version" => ^version}} | _]}}, result)
  end)
end

call = fn
  "members" ->
    length(ClusterHost.members())

  "endpoints" ->
    # The first call stops waiting for a long list, which arrives all the same.
    Stream.repeatedly(fn -> ClusterHost.endpoints("s0") end)
    |> Enum.find_value(fn
      {:ok, %{endpoints: endpoints}} -> length(endpoints)
      {:error, {:unknown, _}} -> nil
    end)

  "await_members" ->
    {:error, :timeout} = ClusterHost.await_members(size + 1, 200)
    1

  "change" ->
    :ok = ClusterHost.set_attributes(version: "#{System.unique_integer()}")
    receive do: ({:cluster_host, %{type: :node_updated}} -> 1)

  "watchers" ->
    caller = self()

    # Each watcher gets a copy of the list, so they watch one that doesn't grow with the cluster.
    watch = fn ->
      ClusterHost.watch("absent")
      send(caller, self())
      Process.sleep(:infinity)
    end

    watchers =
      for _ <- 1..size do
        pid = spawn(watch)
        receive do: (^pid -> pid)
      end

    Enum.each(watchers, &Process.exit(&1, :kill))
    size

  "queries" ->
    queries = for tenant <- 1..50, do: [prefer: {:tenant, tenant}]
    Enum.each(queries, &ClusterHost.endpoints("busy", &1))
    last = Stream.interval(100) |> Stream.map(fn _ -> change_busy.() end) |> Enum.at(9)
    Enum.each(queries, &await_version.(&1, last))
    1
end

for line <- IO.stream(:stdio, :line) do
  [operation, calls] = String.split(line)
  IO.puts(Enum.sum(for _ <- 1..String.to_integer(calls), do: call.(operation)))
end
