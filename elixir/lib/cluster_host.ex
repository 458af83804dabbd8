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

  Each form accepts the options below. A node without a name is a cluster of one. With `query: :ignore` or `topologies: []`,
  a node discovers nobody, but still runs its failure detector if it has a name.

  ## Options

  | option | meaning |
  |---|---|
  | `name` | Name of this instance, for the functions of this module. Without the argument, they use the first instance that is running. |
  | `seeds` | Addresses of a few machines to [join through](#module-seeds). |
  | `cluster` | The cluster's name, such as `"production"`. Required with seeds. |
  | `secret` | A secret from `cluster-host keygen` for the failure detector and `authenticated_gossip`, in place of the cookie. It turns the failure detector on. White space around it is dropped, unless you write `[exact: secret]`. |
  | `node` | Makes this node an instance of a service, which other services find among their endpoints: `node: [service: "shop", port: 4000]`. |
  | `failure_detector` | With `true`, a dead machine is `:down` after about a second. Its secret defaults to the cookie. A keyword list sets further options: `disconnect_after: 3_000` also closes the connections to that machine, 3 s later. |
  | `readiness` | With `true`, this node keeps the list of `ready_nodes/0`, and is ready only while `ClusterHost.Ready` runs. |
  | `ignore_hold` | With `true`, this node keeps serving while `cluster-host hold` covers its machine. Set it in your tests. |
  | `start_timeout` | Longest wait for the first connection attempts and for `:global`, in milliseconds. Default: 10000. With 0, the start does not wait. |
  | `await_peer` | How long the start waits for another node to connect, in milliseconds and on top of `start_timeout`. Set it if your strategy only announces this node, as libcluster_postgres does. Default: 0. |
  | `program` | Default: the program in this package; without one, `cluster-host` on the `PATH`. |
  | `plugin_directory` | Directory of plugin files, such as `Application.app_dir(:shop, "priv/plugins")`. Default: none; without a program in this package, that of the installed program. |

  Any other option is a key of the configuration file of `cluster-host`, such as `api: [listen: "127.0.0.1:4444"]`.

  ## Seeds

  Without multicast or a source that lists the nodes, name a few machines, and every node learns the rest from them:

      {ClusterHost, cluster: "production", secret: System.fetch_env!("CLUSTER_SECRET"), seeds: ["10.0.0.2"]}

  That's short for `topologies: [default: [seeds: ["10.0.0.2"]]]`. In a topology with a strategy, `seeds: true` uses the strategy's
  nodes as seeds. Either way, you need `secret` or `failure_detector: true`, and the start waits for the members that a seed names.

  Nodes belong together if they have the same `cluster`, secret and topology name, so give each environment its own `cluster`.

  ## The price of `disconnect_after`

  > #### A short outage becomes a real netsplit {: .warning}
  >
  > With `disconnect_after: 3_000`, both sides of a 5 s outage carry on alone until they are connected again.
  > If you can't afford that, use `failure_detector: true` alone. As under libcluster, an outage still becomes a netsplit
  > once your source drops the node, unless you set `prune: "never"` in the topology.

  | If you use | What can happen | Remedy |
  |---|---|---|
  | Global singletons, such as Highlander | Both sides run a copy, and `:global` later stops one of each. Four of these restarts exceed a supervisor's default limit, and take down the node. | Give the singletons their own supervisor, with `max_restarts: 100`. |
  | `Phoenix.Presence` | A lost heartbeat makes live users leave and rejoin. | Send heartbeats more often: `max_silent_periods: 3, down_period: 30_000`. |
  | `Oban.Peers.Global` | There are two leaders for a while. | Use Oban's default peer, which elects its leader in the database. |
  | Mnesia, `kernel.distributed` | They stay split. | Don't set the option. |

  [Dead machines](dead-machines.md#what-recovers) has the details and the other libraries.

  ## Telemetry

  If your application depends on `:telemetry`, these events are emitted. Each one also has the measurement `:system_time`.

  | Event | When | Measurements | Metadata |
  |---|---|---|---|
  | `[:cluster_host, type]`, for each `t:event_type/0` | A member changes. | | `t:event/0` |
  | `[:cluster_host, :ready_changed]` | The result of `ready_nodes/0` changes. | | `t:ready_event/0` |
  | `[:cluster_host, :members]` | Every second. | `:total`, `:up`, `:down`, `:discovered`, `:leaving` | the instance's `:name`, by default `:cluster_host` |
  | `[:cluster_host, :disconnect_status]` | The result of `disconnect_status/1` changes. | the number of `:obstacles` | `t:disconnect_status/0` |

  To chart the cluster's size in LiveDashboard, add `last_value("cluster_host.members.up")` to your metrics.
  """

  @typedoc "An option of `start_link/1`. Any other key belongs to `cluster-host`'s configuration file, or to dns_cluster."
  @type option ::
          {:topologies, [{atom(), topology()}]}
          | {:seeds, [seed()]}
          | {:cluster, String.t()}
          | {:secret, String.t() | keyword() | [String.t() | keyword()]}
          | {:query, query() | [query()] | :ignore}
          | {:name, atom() | {:global, term()} | {:via, module(), term()}}
          | {:failure_detector, boolean() | [failure_detector_option()]}
          | {:readiness, boolean()}
          | {:ignore_hold, boolean()}
          | {:start_timeout, non_neg_integer()}
          | {:await_peer, non_neg_integer()}
          | {:program, Path.t()}
          | {:plugin_directory, Path.t()}
          | {atom(), term()}

  @typedoc """
  A topology in libcluster's format. The strategy is a built-in one, or any `Cluster.Strategy` module. With a list of `seeds`,
  you can leave it out. `allow` limits the members to some networks, such as `["10.0.0.0/8"]`.
  """
  @type topology :: [
          {:strategy, String.t() | atom()}
          | {:config, keyword() | map()}
          | {:connect | :disconnect | :list_nodes, {module(), atom(), list()}}
          | {:seeds, boolean() | [seed()]}
          | {:allow, [String.t()]}
          | {atom(), term()}
        ]

  @typedoc "The IP address or DNS name of a machine that runs a node or a watcher."
  @type seed :: String.t() | :inet.ip_address()

  @typedoc "A DNS name that lists the nodes, with their basename if it differs from this node's."
  @type query :: String.t() | {basename :: String.t(), String.t()}

  @typedoc "An option of the failure detector. Times are in milliseconds, or text such as `\"3s\"`."
  @type failure_detector_option ::
          {:disconnect_after, non_neg_integer() | String.t() | nil}
          | {:timeout, pos_integer() | String.t()}
          | {:port, :inet.port_number()}
          | {:secret, String.t() | keyword() | [String.t() | keyword()]}
          | {atom(), term()}

  @typedoc "The option `name` of `start_link/1`, or the process that it returns."
  @type instance :: Supervisor.supervisor()

  @typedoc """
  A node of the cluster. `since` is when its state last changed, and `reason` says why
  it isn't up. `evidence` is what the daemon needs to carry on after a restart, and may change in any release.
  """
  @type member :: %{
          required(:name) => node(),
          required(:self) => boolean(),
          required(:state) => :discovered | :up | :down | :leaving,
          required(:since) => time(),
          required(:incarnation) => non_neg_integer() | nil,
          required(:addresses) => [String.t()],
          required(:attributes) => %{optional(String.t()) => String.t()},
          required(:topologies) => [member_topology()],
          required(:reason) => String.t() | nil,
          optional(:reason_code) => atom(),
          optional(:help) => String.t(),
          optional(:evidence) => %{optional(String.t()) => term()}
        }

  @typedoc """
  A topology that reports a member. `connection` is `"connecting"`, `"up"`, `"down"`, `"unknown"` or `"none"`, and `removed_at`
  is when the topology will remove the member unless its strategy reports it again.
  """
  @type member_topology :: %{
          required(:name) => String.t(),
          required(:connection) => String.t(),
          required(:since) => time(),
          required(:removed_at) => time() | nil,
          required(:reason) => String.t() | nil,
          optional(:reason_code) => atom(),
          optional(:help) => String.t(),
          optional(:readiness) => String.t(),
          optional(:silent) => boolean()
        }

  @typedoc "A time in UTC, which `DateTime.from_iso8601/1` can parse."
  @type time :: String.t()

  @typedoc "What happened to a member. Later versions may add types, so give each subscriber a catch-all clause."
  @type event_type :: :node_discovered | :node_up | :node_down | :node_updated | :node_left | :connect_failed

  @typedoc "A change to a member. `member` is its state afterwards, or `nil` if it was removed."
  @type event :: %{
          required(:type) => event_type(),
          required(:node) => node(),
          required(:member) => member() | nil,
          required(:reason) => String.t() | nil,
          optional(:reason_code) => atom(),
          optional(:help) => String.t(),
          optional(:changed) => [String.t()],
          optional(:topology) => String.t() | nil,
          optional(:isolated) => boolean(),
          optional(:at) => time(),
          optional(:epoch) => String.t(),
          optional(:cursor) => String.t(),
          optional(:revision) => non_neg_integer()
        }

  @typedoc "A change to `ready_nodes/0`. `nodes` is the whole new list."
  @type ready_event :: %{type: :ready_changed, nodes: [node()]}

  @typedoc "The name of a service."
  @type service :: String.t() | atom()

  @typedoc """
  Selects among a service's instances. `tag` is a tag or a role, and they need all of the `attributes`. `prefer: :zone` returns
  those in this node's zone, or all of them if there are none. With `peers: true`, you get the unhealthy ones too.
  `port: :metrics` returns those that have that named port, with it in their address.
  """
  @type endpoints_option ::
          {:tag, String.t() | atom()}
          | {:port, String.t() | atom()}
          | {:attributes, keyword() | map()}
          | {:prefer, atom() | String.t() | {atom() | String.t(), term()}}
          | {:peers, boolean()}

  @typedoc "A service's endpoints, with the keys of the HTTP API, or why there is no list."
  @type endpoints_result ::
          {:ok, %{endpoints: [endpoint()], stale: boolean(), isolated: boolean(), incomplete: boolean()}}
          | {:error, {:unknown | :invalid, String.t()}}

  @typedoc "An instance that should receive requests. `address` is `host:port`."
  @type endpoint :: %{
          node: String.t(),
          self: boolean(),
          address: String.t(),
          attributes: %{optional(String.t()) => String.t()}
        }

  @typedoc "Whether `disconnect_after` is in effect, and which nodes prevent it."
  @type disconnect_status :: %{
          status: :off | :in_effect | :prevented,
          obstacles: [%{node: node(), reason_code: atom(), reason: String.t(), help: String.t()}]
        }

  @doc "Returns a child specification for a supervisor."
  @spec child_spec([option()] | list() | map()) :: Supervisor.child_spec()
  def child_spec(options) do
    %{start: {_, :start_link, arguments}} = spec = :cluster_host.child_spec(options)
    %{spec | id: __MODULE__, start: {__MODULE__, :start_link, arguments}}
  end

  @doc """
  Starts the cluster.

  It returns once each topology has its first answer, each node was connected or could not be reached, and `:global` has
  synchronized. So the next child sees the cluster's global names, and won't start a second copy of a singleton.
  After `start_timeout`, it logs a warning and returns anyway.

  A strategy that only announces this node finds nobody to wait for. With such a strategy, set `await_peer: 5_000`: the start
  then waits for another node to connect and for `:global`, and a cluster's first node starts alone after 5 s.

  A wrong configuration is an `ArgumentError`, also on a node without a name. If `cluster-host` cannot run on this system, the start
  of a node with a name is a `RuntimeError`, and a node without a name starts.
  """
  @spec start_link([option()] | list() | map()) :: Supervisor.on_start()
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

  @doc "Returns the Erlang nodes among the members, including this one. For other services, see `endpoints/2`."
  @spec members(instance()) :: [member()]
  defdelegate members(instance \\ :cluster_host), to: :cluster_host

  @doc """
  Returns the nodes that are ready for requests, in sorted order. This node is among them if it is ready.

  It reads an ETS table and calls no process, so you can use it on every request. It raises unless `ClusterHost` is running
  with `readiness: true`. `ClusterHost.Ready` explains which nodes are ready, and `subscribe/1` tells you when the list changes.
  """
  @spec ready_nodes() :: [node()]
  def ready_nodes do
    :cluster_host.ready_nodes()
  catch
    :error, {:no_readiness, text} -> raise text
  end

  @doc """
  Sends an `t:event/0` to the calling process whenever a member changes:

      {:cluster_host, %{type: :node_up, node: :"shop@10.0.0.2", member: %{state: :up, ...}, reason: nil, ...}}

  `member` is the member after the change, or `nil` if it was removed. The types are `:node_discovered`, `:node_up`, `:node_down`,
  `:node_left`, `:node_updated` and `:connect_failed`.

  An event or a member with a `reason` also has a stable `reason_code`, such as `:unreachable`, `:connection_lost` or `:draining`.

  With `readiness: true`, you also get a `t:ready_event/0` whenever `ready_nodes/0` changes. Subscribe before you read the list,
  so that you can't miss a change:

      {:cluster_host, %{type: :ready_changed, nodes: [:"shop@10.0.0.1", :"shop@10.0.0.2"]}}

  Returns a monitor. Its `:DOWN` message means that `ClusterHost` was stopped, and that there are no further events.
  """
  @spec subscribe(instance()) :: reference()
  defdelegate subscribe(instance \\ :cluster_host), to: :cluster_host

  @doc """
  Returns the instances of a service that should receive requests, in whatever language it's written.

      {:ok, %{endpoints: [%{address: "10.0.0.7:8080", node: "web@10.0.0.7", ...}], stale: false, ...}} =
        ClusterHost.endpoints("web", prefer: :zone)

  It reads an ETS table, so you can use it on every request. Only the first call with the same arguments asks the daemon, which
  keeps the result up to date from then on, for up to 1,024 different queries.

  `stale` means that these are the last known endpoints, as during a network fault or while the daemon restarts. The result is
  `{:error, {:unknown, text}}` while the daemon can't tell, which isn't the same as an empty list.
  """
  @spec endpoints(service(), [endpoints_option()]) :: endpoints_result()
  defdelegate endpoints(service, options \\ []), to: :cluster_host

  @doc "Like `endpoints/2`, for one of several instances."
  @spec endpoints(instance(), service(), [endpoints_option()]) :: endpoints_result()
  defdelegate endpoints(instance, service, options), to: :cluster_host

  @doc """
  Sends the result of `endpoints/2` to the calling process, now and whenever it changes:

      {:cluster_host, %{type: :endpoints_changed, service: "web", options: [], result: {:ok, %{endpoints: [...], ...}}}}

  Returns a monitor, as `subscribe/1` does.
  """
  @spec watch(service(), [endpoints_option()]) :: reference()
  defdelegate watch(service, options \\ []), to: :cluster_host

  @doc "Like `watch/2`, for one of several instances."
  @spec watch(instance(), service(), [endpoints_option()]) :: reference()
  defdelegate watch(instance, service, options), to: :cluster_host

  @doc """
  Waits until this number of Erlang nodes is connected, including this one. `timeout` is in milliseconds.

  A node counts even if it isn't ready yet, or fails its check. One that is leaving or unreachable doesn't.
  """
  @spec await_members(instance(), pos_integer(), non_neg_integer()) :: :ok | {:error, :timeout}
  defdelegate await_members(instance \\ :cluster_host, count, timeout), to: :cluster_host

  @doc """
  Announces that this node is about to end. The other nodes show it as `:leaving`. Existing connections stay, and no new ones are made.

  That takes gossip, a registry such as `postgres`, or the failure detector. With `readiness: true`, the node also leaves
  everyone's `ready_nodes/0`, whatever the strategy.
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
  @spec disconnect_status(instance()) :: disconnect_status()
  defdelegate disconnect_status(instance \\ :cluster_host), to: :cluster_host

  @doc """
  Returns a text that explains why a node is, or is not, connected.

  Given an address, such as `"10.0.0.2"` or `"10.0.0.2:4000"`, it explains each node that is or was there.
  """
  @spec explain(instance(), node() | String.t()) :: String.t()
  defdelegate explain(instance \\ :cluster_host, node_or_address), to: :cluster_host

  @doc """
  Runs a command of `cluster-host` for this node, and prints its output. It needs no configuration:

      bin/shop rpc 'ClusterHost.command("status")'

  The commands are `status`, `explain`, `doctor`, `members`, `services`, `topologies`, `secrets`, `forget`, `strategies`,
  `plugins list` and `events`, with their usual options except `--follow`. Pass a list of arguments if one has a space.
  The error is the command's exit code.
  """
  @spec command(instance(), String.t() | [String.t()]) :: :ok | {:error, pos_integer()}
  defdelegate command(instance \\ :cluster_host, line), to: :cluster_host
end
