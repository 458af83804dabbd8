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
{:ok, _} = ClusterHost.start_link(topologies: [long: topology], start_timeout: 600_000)
size = length(ClusterHost.members())
ClusterHost.subscribe()

daemons = for port <- Port.list(), {:os_pid, pid} when is_integer(pid) <- [Port.info(port, :os_pid)], do: pid
IO.puts(Enum.join([System.pid() | daemons], " "))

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
end

for line <- IO.stream(:stdio, :line) do
  [operation, calls] = String.split(line)
  IO.puts(Enum.sum(for _ <- 1..String.to_integer(calls), do: call.(operation)))
end
