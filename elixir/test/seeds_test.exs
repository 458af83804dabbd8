defmodule SeedsTest do
  @moduledoc "Nodes that join through seeds. They share the failure detector's ports, so the tests run one at a time."
  use ExUnit.Case
  import TestNode

  @cluster [cluster: "production", secret: "the secret of the seed tests"]
  @seeds [seeds: ["127.0.0.1"]]

  defp topologies(node, other), do: for(topology <- member(node, other).topologies, do: topology.name)

  test "the top-level seeds connect nodes as the topology default, wherever they are written" do
    short = start_clustered("short", @cluster ++ @seeds)
    long = start_clustered("long", @cluster ++ [topologies: [default: [seeds: [{127, 0, 0, 1}]]]])
    both = start_clustered("both", @cluster ++ @seeds ++ [topologies: [default: [allow: ["127.0.0.0/8"]]]])

    # As in an Erlang release's sys.config.
    erlang = start("erlang")
    environment = [cluster: :production, secret: to_charlist(@cluster[:secret]), seeds: [~c"127.0.0.1"]]
    :ok = call(erlang, :application, :set_env, [[cluster_host: environment]])
    {:ok, _} = call(erlang, :application, :ensure_all_started, [:cluster_host])

    nested = TestLibcluster.start("nested")
    topologies = [default: [strategy: ClusterHost.Strategy, config: @cluster ++ @seeds]]
    start_child(nested, %{id: :libcluster, start: {Cluster.Supervisor, :start_link, [[topologies, []]]}})

    wait_for_cluster([short, long, both, erlang, nested])
    assert call(short, ClusterHost, :await_members, [5, 60_000]) == :ok
    assert topologies(short, erlang) == ["default"]
    assert call(short, ClusterHost, :explain, [long.name]) =~ "connected by stdio"
    refute log(short) =~ "without a topology"
  end

  test "the start waits for the members that a seed names" do
    start = fn name, topology -> start_clustered(name, @cluster ++ [topologies: [default: topology]]) end
    listed = [seeds: true, config: [hosts: [:"any@127.0.0.1"]]]

    first = [start.("seed", @seeds), start.("a", [strategy: "epmd"] ++ listed)]
    wait_for_cluster(first)

    for topology <- [@seeds, [strategy: Cluster.Strategy.Epmd] ++ listed] do
      late = start.("late", topology)
      for node <- first, do: assert(%{state: :up} = member(late, node))
    end
  end

  test "allow keeps a node out of a topology" do
    [inside, outside] = [start("inside"), start("outside@127.0.0.2")]

    topology = [
      strategy: Cluster.Strategy.Epmd,
      allow: ["127.0.0.1"],
      config: [hosts: [inside.name, outside.name]]
    ]

    assert others(start_clustered("a", topologies: [shop: topology])) == [inside.name]
  end

  test "a short cookie causes a warning if it serves as the secret" do
    with_secret = start_clustered("secret", @cluster ++ @seeds)
    with_cookie = start_clustered("cookie", [cluster: "staging", failure_detector: true] ++ @seeds)
    wait_for_log(with_cookie, "the Erlang cookie unless you set it, and has fewer than 16 bytes")
    refute log(with_secret) =~ "fewer than 16 bytes"
  end

  test "a mistake names its option" do
    node = TestLibcluster.start("a")

    for {options, text} <- [
          {[failure_detector: true] ++ @seeds, "cluster: is required with seeds"},
          {[cluster: "production"] ++ @seeds, "seeds need the failure detector"},
          {@cluster ++ [seeds: []], "seeds: is empty"},
          {@cluster ++ @seeds ++ [topologies: [default: @seeds]], "seeds: is also set"},
          {[topologies: [shop: [strategy: Cluster.Strategy.Gossip, allow: ["lan"]]]], "shop.allow: "},
          {[topologies: [own: [strategy: Shop.Strategy] ++ @seeds]], "own.seeds: does not work"},
          {[topologies: [own: [strategy: Shop.Strategy, allow: ["10.0.0.0/8"]]]], "own.allow: does not work"}
        ] do
      assert {:error, {%ArgumentError{message: message}, _}} = call(node, ClusterHost, :start_link, [options])
      assert message =~ text
    end
  end
end
