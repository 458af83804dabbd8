# An Elixir node of the benchmark. It prints the events of a subscriber, and `nodedown` of Erlang.
# The argument is the option `failure_detector`.

{detector, _} = Code.eval_string(hd(System.argv()))
options = [topologies: [bench: [strategy: "authenticated_gossip"]], failure_detector: detector]

{:ok, _} = Application.ensure_all_started(:cluster_host)
{:ok, _} = Supervisor.start_link([{ClusterHost, options}], strategy: :one_for_one)
:net_kernel.monitor_nodes(true)
ClusterHost.subscribe()

for %{state: :up, name: node} <- ClusterHost.members(), do: IO.puts("event node_up #{node}")

Stream.repeatedly(fn ->
  receive do
    {:cluster_host, %{type: type, node: node}} -> IO.puts("event #{type} #{node}")
    {:nodedown, node} -> IO.puts("event nodedown #{node}")
    _other -> :ok
  end
end)
|> Stream.run()
