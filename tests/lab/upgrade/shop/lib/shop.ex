defmodule Shop do
  @moduledoc "Answers each HTTP request on port 8080 with the connected nodes. The environment has the options of `ClusterHost`."
  use Application

  def start(_type, _arguments) do
    {options, _} = Code.eval_string(System.fetch_env!("SHOP_CLUSTER"))
    {:ok, listener} = :gen_tcp.listen(8080, active: false, reuseaddr: true, backlog: 128)
    Supervisor.start_link([{Task, fn -> serve(listener) end}, {ClusterHost, options}], strategy: :one_for_one)
  end

  defp serve(listener) do
    with {:ok, socket} <- :gen_tcp.accept(listener) do
      spawn(fn ->
        :gen_tcp.recv(socket, 0, 10_000)
        :gen_tcp.send(socket, ["HTTP/1.0 200 OK\r\n\r\n", Enum.join(Node.list(), " ")])
        :gen_tcp.close(socket)
      end)
    end

    serve(listener)
  end
end
