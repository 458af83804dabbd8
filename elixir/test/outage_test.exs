defmodule OutageTest do
  @moduledoc """
  Connections that went dead together close together. `make test-failover` measures what that does for the healthy nodes.
  """
  use ExUnit.Case
  import TestNode

  @dns [strategy: "dns", config: [query: "shop.test"]]
  @list [strategy: "epmd", config: [hosts: [:"b@127.0.0.1"]]]

  test "the rule is off unless a topology or disconnect_after closes connections" do
    a = start("a")
    start = count_calls(a, {:cluster_host_outage, :start, 1})
    poll = [query: "shop.test", node_basename: "shop"]
    seeds = [cluster: "shop", failure_detector: true]

    for {options, on?} <- [
          {[topologies: [shop: @dns ++ [prune: "never"]]], false},
          {[topologies: [shop: @dns ++ [prune: :never]]], false},
          {[topologies: [shop: @dns ++ [disconnect: {Function, :identity, []}]]], false},
          {[topologies: [shop: [strategy: Cluster.Strategy.DNSPoll, config: poll ++ [prune: false]]]], false},
          {[topologies: [shop: @list]], false},
          {[topologies: [shop: [strategy: Cluster.Strategy.Gossip]]], false},
          {[topologies: [shop: @dns ++ [seeds: true]]] ++ seeds, false},
          {[seeds: ["127.0.0.1"]] ++ seeds, false},
          {[query: "shop.test"], false},
          {[query: "shop.test", failure_detector: [disconnect_after: 3_000]], true},
          {[topologies: [shop: [strategy: Cluster.Strategy.DNSPoll, config: poll]]], true},
          {[topologies: [shop: @dns, tools: @list]], true}
        ] do
      before = calls(a, start)
      start_tree(a, [{ClusterHost, options ++ [start_timeout: 0]}])

      # The server answers only after it has started the daemon.
      call(a, ClusterHost, :members, [])
      started? = calls(a, start) > before
      assert started? == on?, inspect(options)
      :ok = call(a, Supervisor, :terminate_child, [:tests, :shop])
    end
  end

  defp count_calls(node, {module, _, _} = function) do
    {:module, _} = call(node, :code, :ensure_loaded, [module])
    1 = call(node, :erlang, :trace_pattern, [function, true, [:call_count]])
    function
  end

  defp calls(node, function), do: elem(call(node, :erlang, :trace_info, [function, :call_count]), 1)
end
