defmodule Shop do
  @moduledoc "The service `shop`, on port 8082. examples/languages/README.md describes its routes."
  use Application

  @port 8082

  @impl true
  def start(_type, _arguments) do
    cluster = [
      cluster: System.fetch_env!("CLUSTER"),
      secret: System.fetch_env!("CLUSTER_SECRET"),
      seeds: String.split(System.fetch_env!("SEEDS")),
      node: [service: "shop", port: @port],
      readiness: true,
      api: [probe_listen: "0.0.0.0:4446"]
    ]

    {:ok, listener} = :gen_tcp.listen(@port, [:binary, active: false, reuseaddr: true, backlog: 128])

    children = [
      {ClusterHost, cluster},
      {Task, fn -> accept(listener) end},
      {ClusterHost.Ready, grace_period: 3_000}
    ]

    Supervisor.start_link(children, strategy: :one_for_one)
  end

  # Yours would be a Phoenix endpoint.
  defp accept(listener) do
    {:ok, socket} = :gen_tcp.accept(listener)

    Task.start(fn ->
      try do
        {:ok, request} = :gen_tcp.recv(socket, 0)
        ["GET", path | _] = String.split(request)
        :gen_tcp.send(socket, ["HTTP/1.0 200 OK\r\n\r\n", answer(path)])
      after
        :gen_tcp.close(socket)
      end
    end)

    accept(listener)
  end

  defp answer("/"), do: "hello from Elixir\n"
  defp answer("/endpoints/" <> service), do: Enum.join(addresses(service), " ") <> "\n"

  defp answer("/call/" <> service) do
    address = Enum.random(addresses(service))
    {:ok, {_status, _headers, body}} = :httpc.request("http://#{address}/")
    "#{address} says #{body}"
  end

  defp addresses(service) do
    {:ok, %{endpoints: endpoints}} = ClusterHost.endpoints(service)
    Enum.map(endpoints, & &1.address)
  end
end
