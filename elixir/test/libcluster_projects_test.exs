defmodule LibclusterProjectsTest do
  @moduledoc """
  Kinds of configurations that public projects use. The expected nodes are those that libcluster 3.5.0 tries to connect.
  """
  use ExUnit.Case
  import TestNode
  alias Cluster.Strategy.{DNSPoll, Epmd, ErlangHosts, Gossip, Kubernetes, LocalEpmd, Rancher}

  @one :"one@127.0.0.1"
  @dns [query: "shop.test", node_basename: "app"]
  @service [service: "shop.test", application_name: "app"]
  @kubernetes [kubernetes_node_basename: "app", kubernetes_selector: "app=shop"]

  setup do
    TestServers.start_dns(%{{~c"shop.test", :a} => {127, 0, 0, 3}})
    :ok
  end

  # Runs all topologies in one node, and returns the node and the names that each topology reports.
  defp run(topologies, node_options \\ []) do
    options = [topologies: topologies, program: TestServers.program(), start_timeout: 600_000]
    a = start_clustered("a", options, node_options)
    members = call(a, ClusterHost, :members, [])

    reports =
      for %{self: false} = member <- members, report <- member.topologies, do: {report.name, member.name}

    {a, Enum.group_by(reports, &elem(&1, 0), &elem(&1, 1))}
  end

  test "a topology that libcluster leaves idle stops no other" do
    idle = [
      {Epmd, []},
      {Epmd, hosts: []},
      {Epmd, hosts: [:""]},
      {Epmd, hosts: [:"127.0.0.1"]},
      {Epmd, nodes: [@one]},
      {DNSPoll, []},
      {DNSPoll, query: nil, node_basename: "app"},
      {DNSPoll, query: "", node_basename: "app"},
      {DNSPoll, query: "shop.test", node_basename: nil},
      {DNSPoll, query: "shop.test", node_basename: :app},
      {Kubernetes, kubernetes_node_basename: "app", kubernetes_selector: nil},
      {Kubernetes, kubernetes_node_basename: nil, kubernetes_selector: "app=shop"},
      {Kubernetes, [mode: :hostname] ++ @kubernetes},
      {Kubernetes.DNS, service: nil, application_name: "app"},
      {Kubernetes.DNS, service: "shop.test", application_name: nil},
      # Distillery replaces such variables only in a release.
      {Kubernetes.DNS, service: "${SERVICE}", application_name: "app"},
      {Kubernetes, [kubernetes_namespace: "${NAMESPACE}"] ++ @kubernetes},
      {DNSPoll, query: "127.0.0.1", node_basename: "app"},
      {Rancher, node_basename: nil},
      {ErlangHosts, []}
    ]

    topologies =
      for {{strategy, config}, n} <- Enum.with_index(idle), do: {:"t#{n}", strategy: strategy, config: config}

    {a, found} = run(topologies ++ [nil, dns: [strategy: DNSPoll, config: @dns]])
    assert found == %{"dns" => [:"app@127.0.0.3"]}
    wait_for_log(a, "topologies.t6: query is not set to a valid name, so the topology is idle")
  end

  test "a host that cannot be connected does not hide the others" do
    impossible = [:"a@$POD.IP", :"a@10.9.0.256", :"a@127.0.0.1:4369", :"a@127.0.0.1,", :"null@127.0.0.1"]
    hosts = [:"", @one, :"two@127.0.0.1\n", :short@localhost, :"127.0.0.1"] ++ impossible
    {a, found} = run(list: [strategy: Epmd, config: [hosts: hosts]])
    assert found == %{"list" => [@one]}
    wait_for_log(a, ~s(topologies.list: host "short@localhost" is ignored))
  end

  test "an option that libcluster does not read is a warning" do
    gossip = [multicast_if: "127.0.0.1", secret: "unread options"]

    {a, found} =
      run(
        service: [strategy: Kubernetes.DNS, config: [namespace: "prod"] ++ @service],
        list: [strategy: Epmd, config: [hosts: [@one], polling_interval: 1_000, connect: true], debug: true],
        terms: [strategy: Epmd, config: [hosts: [@one], log: &IO.puts/1], child_spec: [restart: :transient]],
        dns: [strategy: DNSPoll, config: [poll_interval: 500, timeout: :infinity] ++ @dns],
        gossip: [strategy: Gossip, config: [hosts: [@one]] ++ gossip],
        # cluster-host has this option, but refuses the value together with its default `heartbeat_timeout`.
        rare: [strategy: Gossip, config: [heartbeat_interval: 60_000] ++ gossip]
      )

    assert found == %{
             "service" => [:"app@127.0.0.3"],
             "list" => [@one],
             "terms" => [@one],
             "dns" => [:"app@127.0.0.3"]
           }

    for option <- ~w(service.config.namespace list.config.polling_interval list.debug dns.config.timeout
                     gossip.config.hosts rare.config.heartbeat_interval),
        do: wait_for_log(a, "option is ignored option=topologies.#{option} ")

    wait_for_log(a, "topologies.terms: options are ignored: log")
  end

  test "the warning is also logged on a node without a name" do
    a = start_clustered("a", [[local: [strategy: LocalEpmd, config: [hosts: []]]]], distributed: false)
    wait_for_log(a, "option is ignored option=topologies.local.config.hosts")
  end

  test "values have the meaning that they have in libcluster" do
    {_, found} =
      run([
        {:first, strategy: Epmd, config: [hosts: [@one]] ++ [hosts: [:"default@127.0.0.1"]]},
        {:fast, strategy: DNSPoll, config: [polling_interval: 50] ++ @dns},
        {:atoms, strategy: Kubernetes.DNS, config: [service: ~c"shop.test", application_name: :app]},
        {:"any name?", strategy: Epmd, config: [hosts: [@one]]},
        {:group, strategy: Gossip, config: [multicast_addr: "230.1.1.251", broadcast_only: true]},
        {:broadcast, strategy: Gossip, config: [multicast_addr: "127.255.255.255"]}
      ])

    assert [{"any_name_" <> _, [@one]} | rest] = Enum.sort(found)
    assert rest == [{"atoms", [:"app@127.0.0.3"]}, {"fast", [:"app@127.0.0.3"]}, {"first", [@one]}]
  end

  test "Kubernetes accepts an empty selector and namespace, and CLUSTER_DOMAIN does not change the names of nodes" do
    pod = %{metadata: %{name: "p", namespace: "prod", uid: "1"}, spec: %{}, status: %{podIP: "127.0.0.2"}}
    pods = %{metadata: %{resourceVersion: "1"}, items: [pod]}
    TestServers.start_http(%{"/api/v1/pods" => pods})

    config = [
      kubernetes_master: "http://127.0.0.1",
      insecure_skip_tls_verify: true,
      kubernetes_selector: "",
      kubernetes_namespace: "",
      kubernetes_ip_lookup_mode: :pods,
      mode: :dns
    ]

    topologies = [pods: [strategy: Kubernetes, config: config ++ @kubernetes]]
    {_, found} = run(topologies, env: [{~c"CLUSTER_DOMAIN", ~c"example.test"}])
    assert found == %{"pods" => [:"app@127-0-0-2.prod.pod.cluster.local"]}
  end

  test "the secret of Gossip can be any binary" do
    for {secret, port} <- [{:crypto.hash(:sha256, "x"), 45_001}, {"", 45_002}] do
      config = [port: port, multicast_if: "127.0.0.1", secret: secret]
      a = start_clustered("a", [[shop: [strategy: Gossip, config: config]]])

      # A heartbeat in the format of libcluster: AES-256-CBC, with the SHA-256 of the secret as the key.
      {key, iv} = {:crypto.hash(:sha256, secret), <<7::128>>}
      heartbeat = "heartbeat::" <> :erlang.term_to_binary(%{node: @one})

      sealed =
        :crypto.crypto_one_time(:aes_256_cbc, key, iv, heartbeat, encrypt: true, padding: :pkcs_padding)

      {:ok, socket} = :gen_udp.open(0)
      wait_until(fn -> :gen_udp.send(socket, {127, 0, 0, 1}, port, [iv, sealed]) && others(a) == [@one] end)
    end
  end

  describe "a topology that only libcluster can run" do
    setup do
      resolver = [resolver: &Function.identity/1] ++ @dns

      %{
        topologies: [
          own: [strategy: Shop.Strategy, config: [a: 1]],
          dns: [strategy: DNSPoll, config: resolver]
        ]
      }
    end

    test "is an error without libcluster", %{topologies: topologies} do
      for {name, _} = topology <- topologies do
        assert {:error, {error, _}} = ClusterHost.start_link([[topology]])
        assert error.message =~ ~r/topologies.#{name}.* add libcluster to your dependencies/
      end
    end

    # The package does not depend on libcluster, so this module keeps what its supervisor would receive.
    test "is passed to the supervisor of libcluster with its strategy and config", %{topologies: topologies} do
      a = start("a")

      define(a, """
      defmodule Cluster.Supervisor do
        def start_link([topologies, _options]), do: Agent.start_link(fn -> topologies end, name: __MODULE__)
      end
      defmodule Cluster.Strategy.DNSPoll, do: nil
      """)

      assert {:error, {error, _}} = call(a, ClusterHost, :start_link, [[topologies]])
      assert error.message =~ "needs the module Shop.Strategy, which does not exist"
      define(a, "defmodule Shop.Strategy, do: nil")

      start_child(
        a,
        ClusterHost.child_spec([topologies ++ [list: [strategy: Epmd, config: [hosts: [@one]]]]])
      )

      for {{name, passed}, written} <- Enum.zip(call(a, :sys, :get_state, [Cluster.Supervisor]), topologies) do
        assert {name, strategy: passed[:strategy], config: passed[:config]} == written
      end

      assert others(a) == [@one]
    end
  end
end
