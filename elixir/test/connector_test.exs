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

  test "reasons are true with IPv6" do
    ipv6 = [arguments: ~w(-proto_dist inet6_tcp)]
    [a, b] = for name <- ~w(a b), do: start("#{name}#{System.unique_integer([:positive])}@::1", ipv6)
    call(b, :erlang, :set_cookie, [:other])
    assert run(a, "connect", b.name).error =~ "compare the cookies"
    assert run(a, "connect", "unknown@::1").error =~ "unknown is not registered at epmd on ::1"
    assert run(start("c"), "connect", b.name).error =~ "-proto_dist inet6_tcp"
  end

  test "the reason names a node that has another name than the strategy reports" do
    b = start("b")
    reported = String.replace("#{b.name}", "127.0.0.1", "127.0.0.2")
    assert run(start("a"), "connect", reported).error =~ "#{b.name} answers at 127.0.0.2:"
  end

  test "the reason names a function that is missing or fails" do
    for {connect, reason} <- [
          {{Shop.Cluster, :connect, ["secret"]}, "the function Shop.Cluster.connect/2 does not exist"},
          {{:erlang, :is_integer, []}, "erlang:is_integer/1 returned false"},
          {{:erlang, :element, ["secret"]}, "erlang:element/2 failed: error badarg"},
          {{Keyword, :fetch!, [[password: "secret"]]}, "Keyword.fetch!/2 failed: error KeyError"},
          {{:gen_server, :call, [:secret]}, "gen_server:call/2 failed: exit noproc"},
          {{Tuple, :append, [{:denied, "secret"}]}, "Tuple.append/2 returned denied"}
        ] do
      request = %{"type" => "connect", "node" => "b@127.0.0.1"}
      assert :cluster_host_connector.run(request, %{connect: connect}) == %{error: reason}
    end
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
