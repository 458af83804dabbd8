defmodule LogTest do
  use ExUnit.Case, async: true
  import TestNode

  defp listing(host), do: [strategy: "epmd", config: [hosts: [host]]]

  test "the application's log level applies to the daemon's lines and to the package's own" do
    a = start("a")
    :ok = call(a, :application, :load, [:cluster_host])
    :ok = call(a, :logger, :set_application_level, [:cluster_host, :error])
    start_child(a, %{ClusterHost.child_spec(topologies: []) | id: :empty})
    start_child(a, ClusterHost.child_spec(name: Shop.Cluster, topologies: [shop: listing("gone@127.0.0.1")]))

    # The daemon has logged the failure by the time it can explain it.
    wait_until(fn -> call(a, ClusterHost, :explain, [Shop.Cluster, :"gone@127.0.0.1"]) =~ "epmd on" end)
    assert log(a) == ""
  end

  test "a line has its node and topology as metadata" do
    a = start("a")
    formatter = {:logger_formatter, %{template: [:topology, " ", :node, " ", :msg, "\n"]}}
    :ok = call(a, :logger, :update_handler_config, [:default, :formatter, formatter])
    b = start("b")
    topologies = [shop: listing(b.name), jobs: listing("gone@127.0.0.1")]
    start_child(a, ClusterHost.child_spec(topologies: topologies))
    wait_until(fn -> member(a, b)[:state] == :up end)

    kill([b.pid])
    wait_for_log(a, ~r/shop\W+#{b.name}\W+cluster-host: node down/)
  end
end
