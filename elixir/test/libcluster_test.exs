defmodule LibclusterTest do
  @moduledoc "Configurations from the documentation of libcluster. `LibclusterProjectsTest` has those of applications."
  use ExUnit.Case
  import TestNode

  # The names of the two nodes are known before they start.
  setup do
    unique = System.unique_integer([:positive])
    %{names: for(name <- ~w(a b), do: "#{name}#{unique}@127.0.0.1")}
  end

  defp start_both(names, topology, options \\ []) do
    for name <- names, do: start_clustered(name, [topologies: [example: topology]], options)
  end

  test "Epmd", %{names: names} do
    names
    |> start_both(
      strategy: Cluster.Strategy.Epmd,
      config: [timeout: 30_000, hosts: Enum.map(names, &String.to_atom/1)],
      connect: {:net_kernel, :connect_node, []},
      disconnect: {:erlang, :disconnect_node, []},
      list_nodes: {:erlang, :nodes, [:connected]}
    )
    |> wait_for_cluster()
  end

  test "the original README's example, whose functions OTP has since replaced", %{names: names} do
    [a, _] =
      nodes =
      start_both(names,
        strategy: Cluster.Strategy.Epmd,
        config: [hosts: Enum.map(names, &String.to_atom/1)],
        connect: {:net_kernel, :connect, []},
        disconnect: {:net_kernel, :disconnect, []},
        list_nodes: {:erlang, :nodes, [:connected]},
        opts: [restart: :transient]
      )

    wait_for_cluster(nodes)
    assert call(a, ClusterHost, :await_members, [2, 60_000]) == :ok
  end

  test "LocalEpmd", %{names: names} do
    names |> start_both(strategy: Cluster.Strategy.LocalEpmd) |> wait_for_cluster()
  end

  test "ErlangHosts", %{names: names} do
    home = Path.join(System.tmp_dir!(), "cluster_host-#{System.pid()}")
    File.mkdir!(home)
    on_exit(fn -> File.rm_rf!(home) end)
    File.write!(Path.join(home, ".hosts.erlang"), "'127.0.0.1'.\n")
    topology = [strategy: Cluster.Strategy.ErlangHosts, config: [timeout: 30_000]]
    names |> start_both(topology, env: [{~c"HOME", to_charlist(home)}]) |> wait_for_cluster()
  end

  test "Gossip, with functions that connect nodes", %{names: names} do
    [a, b] =
      start_both(names,
        strategy: Cluster.Strategy.Gossip,
        config: [
          port: 45_892,
          if_addr: "0.0.0.0",
          multicast_if: "127.0.0.1",
          multicast_addr: "233.252.1.32",
          multicast_ttl: 1,
          secret: "somepassword"
        ],
        connect: {:net_kernel, :hidden_connect_node, []},
        list_nodes: {:erlang, :nodes, [:hidden]}
      )

    wait_until(fn -> call(a, :erlang, :nodes, [:hidden]) == [b.name] end)
  end

  test "Gossip without a secret works, with a warning that others can run code", %{names: names} do
    [a, _] = nodes = start_both(names, strategy: Cluster.Strategy.Gossip, config: [multicast_if: "127.0.0.1"])
    wait_for_cluster(nodes)
    wait_for_log(a, "can run code on the Erlang nodes")
  end

  test "AuthenticatedGossip, with the cookie as its key", %{names: names} do
    names
    |> start_both(strategy: Cluster.Strategy.AuthenticatedGossip, config: [multicast_if: "127.0.0.1"])
    |> wait_for_cluster()
  end

  test "ClusterHost.Strategy runs under the supervisor of libcluster", %{names: names} do
    # `Cluster.Supervisor` passes this state to each strategy.
    state = %{
      topology: :example,
      config: [strategy: "epmd", config: [hosts: names]],
      connect: {:net_kernel, :connect_node, []},
      disconnect: {:erlang, :disconnect_node, []},
      list_nodes: {:erlang, :nodes, [:connected]}
    }

    nodes = Enum.map(names, &start/1)

    for node <- nodes,
        do: start_child(node, %{id: :example, start: {ClusterHost.Strategy, :start_link, [[state]]}})

    wait_for_cluster(nodes)
  end

  test "Kubernetes, its DNS strategies, DNSPoll and Rancher find the nodes that libcluster documents" do
    topologies = [
      k8s: [
        strategy: Cluster.Strategy.Kubernetes,
        config: [
          # The only two additions: the test server has no TLS.
          kubernetes_master: "http://127.0.0.1",
          insecure_skip_tls_verify: true,
          mode: :ip,
          kubernetes_node_basename: "myapp",
          kubernetes_selector: "app=myapp",
          kubernetes_namespace: "my-namespace",
          kubernetes_ip_lookup_mode: :pods,
          polling_interval: 10_000
        ]
      ],
      k8s_dns: [
        strategy: Cluster.Strategy.Kubernetes.DNS,
        config: [service: "myapp-headless", application_name: "myapp", polling_interval: 10_000]
      ],
      k8s_dns_srv: [
        strategy: Cluster.Strategy.Kubernetes.DNSSRV,
        config: [
          service: "elixir-plug-poc",
          application_name: "elixir_plug_poc",
          namespace: "production",
          polling_interval: 10_000
        ]
      ],
      dns_poll: [
        strategy: Cluster.Strategy.DNSPoll,
        config: [polling_interval: 5_000, query: "my-app.example.com", node_basename: "my-app"]
      ],
      rancher: [
        strategy: Cluster.Strategy.Rancher,
        config: [node_basename: "myapp", polling_interval: 10_000]
      ]
    ]

    service = ~c"elixir-plug-poc.production.svc.cluster.local"

    TestServers.start_dns(%{
      {~c"myapp-headless", :a} => {127, 0, 0, 3},
      {~c"my-app.example.com", :a} => {127, 0, 0, 4},
      {~c"rancher-metadata", :a} => {127, 0, 0, 1},
      {service, :srv} => {0, 0, 4000, ~c"pod-0." ++ service}
    })

    status = %{phase: "Running", podIP: "127.0.0.2", conditions: [%{type: "Ready", status: "True"}]}
    pod = %{metadata: %{name: "p", namespace: "my-namespace", uid: "1"}, spec: %{}, status: status}

    TestServers.start_http(%{
      "/api/v1/namespaces/my-namespace/pods" => %{metadata: %{resourceVersion: "1"}, items: [pod]},
      "/latest/self/service" => %{containers: [%{ips: ["127.0.0.5"]}]}
    })

    a = start_clustered("a", topologies: topologies, program: TestServers.program())
    others = fn -> Enum.map(call(a, ClusterHost, :members, []), & &1.name) -- [a.name] end
    wait_until(fn -> length(others.()) == 5 end)

    assert Enum.sort(others.()) ==
             ~w(elixir_plug_poc@pod-0.#{service} my-app@127.0.0.4 myapp@127.0.0.2 myapp@127.0.0.3 myapp@127.0.0.5)a
  end
end
