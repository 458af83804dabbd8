defmodule DnsClusterTest do
  @moduledoc "The options of dns_cluster 0.3. The expected names are those that it builds."
  use ExUnit.Case
  import TestNode

  setup do
    TestServers.start_dns(%{
      {~c"shop.test", :a} => {127, 0, 0, 3},
      {~c"shop.test", :aaaa} => {0, 0, 0, 0, 0, 0, 0, 1},
      {~c"jobs.test", :a} => {127, 0, 0, 4},
      {~c"_shop._tcp.test", :srv} => [{0, 0, 4000, ~c"jobs.test"}]
    })

    :ok
  end

  test "finds the nodes that dns_cluster finds" do
    for {options, expected} <- [
          {[query: "shop.test", interval: 1_000, connect_timeout: 10_000, log: :info],
           ~w(LOCAL@127.0.0.3 LOCAL@::1)},
          {[query: {"worker", "jobs.test"}, name: Shop.Cluster], ~w(worker@127.0.0.4)},
          {[query: ["shop.test", {"worker", "jobs.test"}], resource_types: [:a]],
           ~w(LOCAL@127.0.0.3 worker@127.0.0.4)},
          {[query: "_shop._tcp.test", resource_types: [:srv]], ~w(LOCAL@127.0.0.4)},
          {[query: nil], []}
        ] do
      a = start_clustered("a", options ++ [program: TestServers.program(), start_timeout: 600_000])
      [basename, _] = String.split("#{a.name}", "@")
      assert Enum.map(others(a), &String.replace("#{&1}", basename, "LOCAL")) == expected
    end
  end

  test "query: :ignore starts no program, and the functions work" do
    a = start_clustered("a", query: :ignore, start_timeout: 600_000)
    follow(a)
    assert call(a, ClusterHost, :members, []) == []
    assert call(a, ClusterHost, :await_members, [2, 0]) == {:error, :timeout}
    assert call(a, ClusterHost, :explain, [a.name]) =~ "query is :ignore"
    assert daemon(a) == nil
  end
end
