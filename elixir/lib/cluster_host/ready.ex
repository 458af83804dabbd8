defmodule ClusterHost.Ready do
  @moduledoc """
  Marks this node as ready for requests, for as long as it runs.

  Nodes connect long before their applications have started, and stay connected while those shut down. So a request that
  is routed by `Node.list/0` can reach a node that cannot serve it. To avoid that, set `readiness: true`, add this child
  last, and route by `ClusterHost.ready_nodes/0`:

      children = [
        {ClusterHost, query: "shop.internal", readiness: true},
        Shop.Cache,
        ShopWeb.Endpoint,
        ClusterHost.Ready
      ]

  A supervisor stops its last child first. This one then takes the node off everyone's list, and holds up the rest of the
  shutdown for a grace period, so that requests in flight can finish.

  If the node has a `service`, the same goes for clients in other languages: it's an endpoint only while this child runs.

  ## Which nodes are ready

    * A node with `readiness: true` is ready while this child runs. Leave the child out on a node that only sends requests.
    * Any other node is ready once it has booted, if it's a member. So a rolling deploy can introduce the option, and a
      remote shell gets no requests.
    * A node that drains is not ready, and neither is a member that is `:down` or fails its check. To get back on the list,
      it has to answer again, so a dead node doesn't return when its source drops it.

  `ClusterHost.subscribe/1` reports each change of the list, and the guide has a [recipe for a hash ring](elixir.md#a-hash-ring-with-libring).
  """

  @typedoc """
  `grace_period` is how long the shutdown waits after the node has stopped being ready, in milliseconds. The default is
  1000. Make it longer than your slowest request between nodes.
  """
  @type option :: {:grace_period, non_neg_integer()}

  @doc "Returns a child specification for a supervisor."
  @spec child_spec([option()]) :: Supervisor.child_spec()
  def child_spec(options) do
    %{:cluster_host_ready.child_spec(options) | id: __MODULE__, start: {__MODULE__, :start_link, [options]}}
  end

  @doc "Marks this node as ready. It fails unless `ClusterHost` is running with `readiness: true`."
  @spec start_link([option()]) :: GenServer.on_start()
  def start_link(options) do
    with {:error, {:invalid_configuration, text}} <- :cluster_host_ready.start_link(options) do
      exception = ArgumentError.exception("cannot start ClusterHost.Ready: " <> text)
      {:error, {exception, [{__MODULE__, :start_link, 1, []}]}}
    end
  end
end
