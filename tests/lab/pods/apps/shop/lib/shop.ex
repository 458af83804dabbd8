defmodule Shop do
  @moduledoc """
  A web service on port 4000. `/nodes` returns the connected nodes, and any other path returns the pod's name.
  """
  use Application

  @impl true
  def start(_type, _arguments) do
    Supervisor.start_link([{Task, &listen/0}], strategy: :one_for_one)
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
  defp body(_path), do: System.fetch_env!("HOSTNAME")
end
