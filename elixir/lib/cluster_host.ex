defmodule ClusterHost do
  @moduledoc """
  Connects the nodes of your application into a cluster.

  Add it to the supervision tree of your application, before everything that needs the cluster:

      children = [
        {ClusterHost, topologies: [shop: [strategy: "authenticated_gossip"]]}
      ]

  The topologies have the format of libcluster, whose configuration works as it is. Each strategy of `cluster-host` is available.
  The arguments of `Cluster.Supervisor` and of `DNSCluster` work too:

      {ClusterHost, [topologies, [name: Shop.Cluster]]}
      {ClusterHost, query: "shop.internal"}

  Each form accepts the options below. A node without a name, or with `query: :ignore`, is a cluster of one.

  | option | meaning |
  |---|---|
  | `name` | Name of this instance, for the functions of this module. Without the argument, they use the instance that started first. |
  | `failure_detector` | With `true`, a dead machine is `:down` after about a second. The secret is the cookie. A keyword list sets further options: `disconnect_after: 3_000` also closes the connections to that machine, 3 s later. |
  | `start_timeout` | Longest wait for the first connection attempts, in milliseconds. Default: 10000. With 0, the start does not wait. |
  | `program` | Default: the program in this package; without one, `cluster-host` on the `PATH`. |
  | `plugin_directory` | Directory of plugin files. On Linux, build the release with `CLUSTER_HOST_LINKING=dynamic`. Default: none; without a program in this package, that of the installed program. |

  With `seeds: true` in a topology, its nodes are only entry points, and the other members are learned from them. That needs
  `failure_detector`, and the start waits for the learned members too.

  Any other option is a key of the configuration file of `cluster-host`, such as `api: [listen: "127.0.0.1:4444"]`.
  """

  @typedoc "The option `name` of `start_link/1`, or the process that it returns."
  @type instance :: Supervisor.supervisor()

  @typedoc "A node of the cluster, with the keys that the HTTP API of `cluster-host` describes."
  @type member :: %{
          required(:name) => node(),
          required(:state) => :discovered | :up | :down | :leaving,
          optional(atom()) => term()
        }

  @doc "Returns a child specification for a supervisor."
  def child_spec(options) do
    %{start: {_, :start_link, arguments}} = spec = :cluster_host.child_spec(options)
    %{spec | id: __MODULE__, start: {__MODULE__, :start_link, arguments}}
  end

  @doc """
  Starts the cluster. Returns when each topology has its first answer, and each node in it was connected or could not be reached.

  A wrong configuration is an `ArgumentError`, also on a node without a name. If `cluster-host` cannot run on this system, the start
  of a node with a name is a `RuntimeError`, and a node without a name starts.
  """
  @spec start_link(keyword() | list() | map()) :: Supervisor.on_start()
  def start_link(options) do
    case :cluster_host.start_link(options) do
      {:error, {:invalid_configuration, text}} ->
        failure(ArgumentError.exception("the configuration of ClusterHost is invalid:\n" <> text))

      {:error, {:no_program, text}} ->
        failure(RuntimeError.exception(text))

      result ->
        result
    end
  end

  # Supervisors and Mix print the message of an exception with a stack trace as plain text.
  defp failure(exception), do: {:error, {exception, [{__MODULE__, :start_link, 1, []}]}}

  @doc "Returns all members, including this node."
  @spec members(instance()) :: [member()]
  defdelegate members(instance \\ :cluster_host), to: :cluster_host

  @doc """
  Sends an event to the calling process whenever a member changes:

      {:cluster_host, %{type: :node_up, node: :"shop@10.0.0.2", member: %{state: :up, ...}, reason: nil, ...}}

  `member` is the member after the change, or `nil` if it was removed. The types are `:node_discovered`, `:node_up`, `:node_down`,
  `:node_left`, `:node_updated` and `:connect_failed`.

  An event or a member with a `reason` also has a stable `reason_code`, such as `:unreachable`, `:connection_lost` or `:draining`.

  Returns a monitor. Its `:DOWN` message means that `ClusterHost` was stopped, and that there are no further events.
  """
  @spec subscribe(instance()) :: reference()
  defdelegate subscribe(instance \\ :cluster_host), to: :cluster_host

  @doc "Waits until this number of members is up, including this node. `timeout` is in milliseconds."
  @spec await_members(instance(), pos_integer(), non_neg_integer()) :: :ok | {:error, :timeout}
  defdelegate await_members(instance \\ :cluster_host, count, timeout), to: :cluster_host

  @doc """
  Announces that this node is about to end. The other nodes show it as `:leaving`. Existing connections stay, and no new ones are made.
  """
  @spec drain(instance()) :: :ok | {:error, String.t()}
  defdelegate drain(instance \\ :cluster_host), to: :cluster_host

  @doc "Ends `drain/1`."
  @spec cancel_drain(instance()) :: :ok | {:error, String.t()}
  defdelegate cancel_drain(instance \\ :cluster_host), to: :cluster_host

  @doc """
  Sets attributes of this node, such as `role: "primary"`. Values become strings, and `nil` removes an attribute.

  Too much data is an error, and changes nothing. Attributes and draining last until `ClusterHost` is stopped.
  """
  @spec set_attributes(instance(), keyword() | map()) :: :ok | {:error, String.t()}
  defdelegate set_attributes(instance \\ :cluster_host, attributes), to: :cluster_host

  @doc """
  Returns whether `disconnect_after` would close the connections to a machine that dies now.

      %{status: :prevented, obstacles: [%{node: :"shop@10.0.0.2", reason_code: :option_missing, reason: "...", help: "..."}]}

  `status` is `:in_effect`, `:prevented`, or `:off` without the option. The result is up to a second old.
  Each change is also the telemetry event `[:cluster_host, :disconnect_status]`.
  """
  @spec disconnect_status(instance()) :: :cluster_host_guard_status.status()
  defdelegate disconnect_status(instance \\ :cluster_host), to: :cluster_host

  @doc "Returns a text that explains why a node is, or is not, connected."
  @spec explain(instance(), node()) :: String.t()
  defdelegate explain(instance \\ :cluster_host, node), to: :cluster_host
end
