defmodule ClusterHost.Strategy do
  @moduledoc """
  A strategy for libcluster that discovers nodes with `cluster-host`. Its `config` is a topology of `ClusterHost`:

      config :libcluster,
        topologies: [
          shop: [strategy: ClusterHost.Strategy, config: [strategy: "kubernetes", config: [...]]]
        ]

  libcluster's functions `connect`, `disconnect` and `list_nodes` are used.
  """

  @doc false
  def start_link([%{topology: topology, config: config} = state]) do
    functions = state |> Map.take([:connect, :disconnect, :list_nodes]) |> Map.to_list()
    ClusterHost.start_link(topologies: [{topology, config ++ functions}])
  end
end
