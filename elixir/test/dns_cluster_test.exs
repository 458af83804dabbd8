defmodule DnsClusterTest do
  @moduledoc "The options of dns_cluster 0.3. The expected names are those that it builds."
  use ExUnit.Case
  import TestNode

  setup do
    TestServers.start_dns(%{
      {~c"shop.test", :a} => {127, 0, 0, 3},
      {~c"shop.test", :aaaa} => {0, 0, 0, 0, 0, 0, 0, 1},
      {~c"shrinking.test", :a} => fn -> :persistent_term.get(:shrinking) end,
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

  test "with prune: false, a node stays after DNS has dropped it" do
    for prune <- [true, false] do
      options = [query: "shrinking.test", interval: 200, resource_types: [:a], prune: prune]
      :persistent_term.put(:shrinking, [{127, 0, 0, 3}, {127, 0, 0, 4}])
      a = start_clustered("a", options ++ [program: TestServers.program(), start_timeout: 600_000])
      [dropped, _] = others(a)
      :persistent_term.put(:shrinking, [{127, 0, 0, 4}, {127, 0, 0, 5}])
      wait_until(fn -> "#{List.last(others(a))}" =~ "127.0.0.5" end)
      # Longer than the default of `prune.after`.
      if prune, do: wait_until(fn -> dropped not in others(a) end), else: Process.sleep(11_000)
      assert dropped in others(a) == not prune
    end
  end
end
