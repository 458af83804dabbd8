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
    assert run(a, "connect", b.name).help =~ "compare the cookies"
  end

  test "after two refusals, handshakes pause until the refusal is old or the node has restarted" do
    [a, b] = for name <- ~w(a b), do: start(name)
    call(b, :erlang, :set_cookie, [:other])
    functions = call(a, :cluster_host_config, :functions, [[]])[nil]
    request = %{"type" => "connect", "node" => "#{b.name}"}
    attempt = &call(a, :cluster_host_connector, :run, [Map.put(request, :refusal, &1), functions])
    assert %{refusal: %{count: 2} = refusal} = attempt.(attempt.(:none).refusal)

    # The cookie is right now, so only the pause can make an attempt fail.
    call(b, :erlang, :set_cookie, [:test])
    assert attempt.(%{refusal | at: refusal.at + 600_000}).help =~ "compare the cookies"

    for outdated <- [%{refusal | at: refusal.at - 6_000}, %{refusal | address: {{127, 0, 0, 1}, 1}}] do
      assert attempt.(outdated) == %{}
      call(a, :erlang, :disconnect_node, [b.name])
      wait_for_cluster([b])
    end
  end

  test "a wrong cookie is not retried with every attempt, and a corrected one connects" do
    b = start("b")
    call(b, :erlang, :set_cookie, [:other])
    topology = [strategy: "epmd", config: [hosts: [b.name]], opts: [retry: [first: 20, cap: 20]]]
    a = start_clustered("a", topologies: [shop: topology])

    # Each attempt begins with a probe, whether a handshake follows or not.
    probe = {:cluster_host_probe, :probe, 1}
    1 = call(a, :erlang, :trace_pattern, [probe, true, [:call_count]])
    wait_until(fn -> elem(call(a, :erlang, :trace_info, [probe, :call_count]), 1) >= 30 end)
    errors = length(String.split(log(b), "Connection attempt from")) - 1
    assert errors in 1..15

    call(b, :erlang, :set_cookie, [:test])
    wait_for_cluster([a, b])
  end

  test "reasons are true with IPv6" do
    ipv6 = [arguments: ~w(-proto_dist inet6_tcp)]
    [a, b] = for name <- ~w(a b), do: start("#{name}#{System.unique_integer([:positive])}@::1", ipv6)
    call(b, :erlang, :set_cookie, [:other])
    assert run(a, "connect", b.name).help =~ "compare the cookies"
    assert run(a, "connect", "unknown@::1").error =~ "unknown is not registered at epmd on ::1"
    assert run(start("c"), "connect", b.name).help =~ "-proto_dist inet6_tcp"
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
