defmodule OutageTest do
  @moduledoc """
  Connections that went dead together close together. `make lab SUITE=failover` measures what that does for
  the healthy nodes.
  """
  use ExUnit.Case
  import TestNode

  @dns [strategy: "dns", config: [query: "shop.test"]]
  @list [strategy: "epmd", config: [hosts: [:"b@127.0.0.1"]]]

  test "the rule is on only where a built-in DNS strategy closes connections, and never with disconnect_after" do
    a = TestLibcluster.start("a")
    start = count_calls(a, {:cluster_host_outage, :start, 1})
    poll = [query: "shop.test", node_basename: "shop"]
    service = [service: "shop", application_name: "shop"]
    srv = [namespace: "default"] ++ service
    vote = [failure_detector: [disconnect_after: 20_000]]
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
          {[topologies: [shop: [strategy: Shop.Strategy]]], false},
          {[topologies: [shop: [strategy: "file", config: [path: "/nonexistent/nodes.json"]]]], false},
          {[query: "shop.test"] ++ vote, false},
          {[topologies: [shop: @list]] ++ vote, false},
          {[topologies: [shop: @dns]] ++ vote, false},
          {[topologies: [shop: @dns], failure_detector: true], true},
          {[topologies: [shop: [strategy: Cluster.Strategy.Kubernetes.DNS, config: service]]], true},
          {[topologies: [shop: [strategy: Cluster.Strategy.Kubernetes.DNSSRV, config: srv]]], true},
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

  test "connections to dead machines close together, although another node still answers" do
    {a, [b, c, d]} = start_cluster()
    cut_off(a, [b, c])
    assert peers(a) == [b.name, c.name, d.name]

    lose(a, b)
    wait_until(fn -> peers(a) == [d.name] end)
    wait_for_log(a, ~s(connection closed node=#{c.name} lost=#{b.name} reason="it went dead together))
  end

  test "a node that has answered again stays connected" do
    {a, [b, c, d]} = start_cluster()
    cut_off(a, [b, c, d])
    route("del", d)
    wait_until(fn -> dead_machines(a) == 2 end)

    lose(a, b)
    wait_for_log(a, "connection closed node=#{c.name}")
    assert peers(a) == [d.name]
  end

  # A paused node is the extreme of a busy one: it's silent, but its machine answers.
  test "a silent node's exit closes nothing, and a silent node isn't closed along with a dead one" do
    {a, [b, c, d]} = start_cluster()
    System.cmd("kill", ["-STOP", "#{b.pid}", "#{c.pid}"])
    cut_off(a, [d])

    kill([b.pid])
    wait_for_probes(a)
    assert peers(a) == [c.name, d.name]

    lose(a, d)
    wait_for_probes(a)
    assert peers(a) == [c.name]
  end

  # Each peer has its own address, so that a route can cut it off. The peers don't connect to each other, and the tick
  # is longer than the test, so only the rule can close a connection.
  defp start_cluster do
    tick = ~w(-kernel net_ticktime 600)
    a = start_clustered("a", [topologies: [shop: @dns], start_timeout: 0], arguments: tick)

    peers =
      for name <- ~w(b c d) do
        host = "127.2.0.#{rem(System.unique_integer([:positive, :monotonic]), 250) + 1}"
        peer = start("#{name}@#{host}", arguments: tick ++ ~w(-connect_all false))
        true = call(a, :net_kernel, :connect_node, [peer.name])
        Map.put(peer, :host, host)
      end

    {a, peers}
  end

  defp cut_off(node, peers) do
    for peer <- peers, do: route("add", peer)
    wait_until(fn -> dead_machines(node) == length(peers) end)
  end

  defp route(action, peer) do
    ip = System.find_executable("ip") || "/sbin/ip"
    {_, 0} = System.cmd(ip, ~w(route #{action} unreachable #{peer.host} table local))
  end

  # A check that has reported its machine dead has nothing left to do but sleep, until the node answers.
  defp dead_machines(node) do
    Enum.count(call(node, :erlang, :processes, []), fn pid ->
      info = call(node, :erlang, :process_info, [pid, [:priority, :current_stacktrace]])
      match?([priority: :high, current_stacktrace: [{:timer, :sleep, 1, _}]], info)
    end)
  end

  defp lose(node, peer), do: call(node, :erlang, :exit, [controller(node, peer), :kill])
  defp controller(node, peer), do: call(node, :erlang, :system_info, [:dist_ctrl])[peer.name]
  defp peers(node), do: Enum.sort(call(node, :erlang, :nodes, []))

  defp wait_for_probes(node) do
    probe = count_calls(node, {:cluster_host_probe, :is_machine_dead, 1})
    before = calls(node, probe)
    wait_until(fn -> calls(node, probe) >= before + 2 end)
  end

  defp count_calls(node, {module, _, _} = function) do
    {:module, _} = call(node, :code, :ensure_loaded, [module])
    1 = call(node, :erlang, :trace_pattern, [function, true, [:call_count]])
    function
  end

  defp calls(node, function), do: elem(call(node, :erlang, :trace_info, [function, :call_count]), 1)
end
