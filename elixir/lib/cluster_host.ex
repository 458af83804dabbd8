defmodule ClusterHost do
  @moduledoc """
  Connects the nodes of your application into a cluster.

  Add it to the supervision tree of your application, before everything that needs the cluster:

      children = [
        {ClusterHost, topologies: [shop: [strategy: "authenticated_gossip"]]}
      ]

  The topologies have the format of libcluster, whose configuration works as it is. Each strategy of `cluster-host` is available.
  Any other option is a key of its configuration file, such as `api: [listen: "127.0.0.1:4444"]`.

  | option | default |
  |---|---|
  | `program` | the program in this package; without one, `cluster-host` on the `PATH` |
  | `plugin_directory` | none; without a program in this package, `/usr/lib/cluster-host/plugins` |
  """

  @typedoc "A node of the cluster, with the keys that the HTTP API of `cluster-host` describes."
  @type member :: %{
          required(:name) => node(),
          required(:state) => :discovered | :up | :down | :leaving,
          optional(atom()) => term()
        }

  @doc "Returns a child specification for a supervisor."
  def child_spec(options), do: %{:cluster_host.child_spec(options) | id: __MODULE__}

  @doc "Starts the cluster. If `cluster-host` cannot run, the log has the reason, and the start is repeated."
  defdelegate start_link(options), to: :cluster_host

  @doc "Returns all members, including this node."
  @spec members() :: [member()]
  defdelegate members(), to: :cluster_host

  @doc """
  Sends an event to the calling process whenever a member changes:

      {:cluster_host, %{type: :node_up, node: :"shop@10.0.0.2", member: %{state: :up, ...}, reason: nil, ...}}

  `member` is the member after the change, or `nil` if it was removed. The types are `:node_discovered`, `:node_up`, `:node_down`,
  `:node_left`, `:node_updated` and `:connect_failed`.

  Returns a monitor. Its `:DOWN` message means that `ClusterHost` was stopped, and that there are no further events.
  """
  @spec subscribe() :: reference()
  defdelegate subscribe(), to: :cluster_host

  @doc "Waits until this number of members is up, including this node. `timeout` is in milliseconds."
  @spec await_members(pos_integer(), non_neg_integer()) :: :ok | {:error, :timeout}
  defdelegate await_members(count, timeout), to: :cluster_host

  @doc "Returns a text that explains why a node is, or is not, connected."
  @spec explain(node()) :: String.t()
  defdelegate explain(node), to: :cluster_host
end
