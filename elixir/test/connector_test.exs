defmodule ConnectorTest do
  use ExUnit.Case
  import TestNode

  defp run(node, type, other) do
    functions = call(node, :cluster_host_config, :functions, [[]])[nil]
    call(node, :cluster_host_connector, :run, [%{"type" => type, "node" => "#{other}"}, functions])
  end

  test "a failed connection has a reason" do
    a = start("a")
    assert run(a, "connect", "unknown@127.0.0.1").error =~ "unknown is not registered at epmd on 127.0.0.1"
    assert run(a, "connect", "shop@localhost").error =~ "short host name"
    b = start("b")
    call(b, :erlang, :set_cookie, [:other])
    assert run(a, "connect", b.name).error =~ "compare the cookies"
  end

  test "a node is disconnected only if its other connections stay" do
    b = start("b")

    for {prevents, nodes} <- [{"true", [b.name]}, {"false", []}] do
      a = start("a", arguments: ~w(-kernel prevent_overlapping_partitions #{prevents}))
      assert run(a, "connect", b.name) == %{}
      assert Map.has_key?(run(a, "disconnect", b.name), :retained) == (nodes != [])
      assert call(a, :erlang, :nodes, []) == nodes
      kill([a.pid])
    end
  end
end
