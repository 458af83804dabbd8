defmodule ClusterHost.Strategy do
  @moduledoc """
  A strategy for libcluster that discovers nodes with `cluster-host`. Its `config` is a topology of `ClusterHost`:

      config :libcluster,
        topologies: [
          shop: [
            strategy: ClusterHost.Strategy,
            config: [strategy: "kubernetes", config: [...], failure_detector: true]
          ]
        ]

  libcluster's functions `connect`, `disconnect` and `list_nodes` are used. Each such topology runs as a separate `ClusterHost`
  instance.

  libcluster passes nothing else to a strategy, so `ClusterHost`'s own options also go into `config`: `failure_detector`,
  `readiness`, `ignore_hold`, `start_timeout`, `await_peer`, `name`, `cluster`, `secret`, `node`, `api`, `dns`, `plugins`,
  `program` and `plugin_directory`. libcluster drops them anywhere else. `disconnect_after` needs `ClusterHost` in place of `Cluster.Supervisor`,
  whose other topologies would connect nodes too early after an outage.

  To join through seeds, write `config: [cluster: "production", seeds: ["10.0.0.2"], failure_detector: true]`. Name the topology
  `default` if other nodes use the top-level `seeds`.
  """

  @functions [:connect, :disconnect, :list_nodes]
  # libcluster ignores unknown keys, so a topology may have some that were never meant for us.
  @topology_keys [:allow, :disconnect_after, :prune, :retry, :seeds]

  @doc false
  def start_link([%{topology: name, config: config} = state]) do
    {options, topology} = Keyword.split(config, :cluster_host_config.instance_options())
    functions = state |> Map.take(@functions) |> Map.to_list()
    configured = Application.get_env(:libcluster, :topologies)

    case unsupported(name, config) ++ dropped_from_topology(configured, state) do
      [] ->
        ClusterHost.start_link([topologies: [{name, topology ++ functions}]] ++ options)

      errors ->
        exception =
          ArgumentError.exception(Enum.join(["the configuration of ClusterHost is invalid:" | errors], "\n"))

        {:error, {exception, [{__MODULE__, :start_link, 1, []}]}}
    end
  end

  defp unsupported(name, config) do
    detector = config[:failure_detector]
    places = if Keyword.keyword?(detector) or is_map(detector), do: [config, detector], else: [config]

    if Enum.any?(places, & &1[:disconnect_after]) do
      [
        "topologies.#{text(name)}: disconnect_after does not work under Cluster.Supervisor; #{replace_supervisor()}"
      ]
    else
      []
    end
  end

  # A strategy receives only its `config`, so this looks for misplaced options where topologies are usually kept.
  defp dropped_from_topology(topologies, %{topology: name, config: config}) do
    for true <- [is_list(topologies) or is_map(topologies)],
        {^name, topology} <- topologies,
        Keyword.keyword?(topology) and topology[:strategy] == __MODULE__ and topology[:config] == config,
        {key, value} <- Keyword.take(topology, @topology_keys ++ :cluster_host_config.instance_options()),
        value != nil do
      "topologies.#{text(name)}.#{key}: Cluster.Supervisor drops this option; move it into `config`, or #{replace_supervisor()}"
    end
  end

  defp replace_supervisor, do: "replace Cluster.Supervisor with ClusterHost, and put it next to `name`"

  defp text(name), do: :cluster_host_config.text(name)
end
