defmodule Shop do
  @moduledoc """
  A web service on port 4000. `/nodes` returns the connected nodes, `/losses` the node of each connection that has
  ever closed, `/calls` the nodes that answer a call, `/endpoints` the service's addresses, and any other path the
  pod's name. With `readiness`, it waits for three members before it starts.
  """
  use Application

  @impl true
  def start(_type, _arguments) do
    children = [Supervisor.child_spec({Task, &watch_nodes/0}, id: :losses), {Task, &listen/0}]

    if Application.get_env(:cluster_host, :readiness) do
      :ok = ClusterHost.await_members(3, 60_000)
      Supervisor.start_link(children ++ [ClusterHost.Ready], strategy: :one_for_one)
    else
      Supervisor.start_link(children, strategy: :one_for_one)
    end
  end

  # The messages stay in the mailbox, where `/losses` reads them.
  defp watch_nodes do
    Process.register(self(), :losses)
    :ok = :net_kernel.monitor_nodes(true)
    Process.sleep(:infinity)
  end

  defp listen do
    options = [:inet6, packet: :http_bin, active: false, reuseaddr: true, backlog: 128]
    {:ok, listener} = :gen_tcp.listen(4000, options)
    accept(listener)
  end

  defp accept(listener) do
    {:ok, socket} = :gen_tcp.accept(listener)
    spawn(fn -> serve(socket, nil) end)
    accept(listener)
  end

  defp serve(socket, path) do
    case :gen_tcp.recv(socket, 0) do
      {:ok, {:http_request, _method, {:abs_path, requested}, _version}} ->
        serve(socket, requested)

      {:ok, {:http_header, _, _, _, _}} ->
        serve(socket, path)

      {:ok, :http_eoh} ->
        :gen_tcp.send(socket, ["HTTP/1.0 200 OK\r\n\r\n", body(path)])
        :gen_tcp.close(socket)

      {:error, _closed} ->
        :gen_tcp.close(socket)
    end
  end

  defp body("/nodes"), do: Enum.join(Node.list(), " ")

  defp body("/calls") do
    Enum.join(for({:ok, node} <- :erpc.multicall(Node.list(), :erlang, :node, [], 2000), do: node), " ")
  end

  defp body("/endpoints") do
    case ClusterHost.endpoints("shop") do
      {:ok, %{endpoints: endpoints}} -> Enum.map_join(endpoints, " ", & &1.address)
      {:error, {:unknown, text}} -> text
    end
  end

  defp body("/losses") do
    {:messages, messages} = Process.info(Process.whereis(:losses), :messages)
    Enum.join(for({:nodedown, node} <- messages, do: node), " ")
  end

  defp body(_path), do: System.fetch_env!("HOSTNAME")
end
