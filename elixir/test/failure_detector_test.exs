defmodule FailureDetectorTest do
  @moduledoc "`tests/lab/netsplits.py` has the tests of `disconnect_after` that need a network."
  use ExUnit.Case
  import TestNode

  defp start_all(bases, detector) do
    unique = System.unique_integer([:positive])
    names = for base <- bases, do: "#{base}#{unique}@127.0.0.1"
    options = [failure_detector: detector, topologies: [shop: [strategy: "epmd", config: [hosts: names]]]]
    nodes = Enum.map(names, &start_clustered(&1, options))
    wait_for_cluster(nodes)
    for a <- nodes, b <- nodes -- [a], do: wait_until(fn -> explain(a, b.name) =~ "  alive at" end)
    for node <- nodes, do: :ok = call(node, :global, :sync, [])
    nodes
  end

  defp explain(node, name), do: call(node, ClusterHost, :explain, [name])

  test "a frozen node is down, and keeps its connections" do
    [a, frozen] = start_all(~w(a frozen), disconnect_after: 0)
    {_, 0} = System.cmd("kill", ["-STOP", "#{frozen.pid}"])
    wait_until(fn -> match?(%{state: :down, reason_code: :frozen}, member(a, frozen)) end)
    assert call(a, :erlang, :nodes, []) == [frozen.name]
    assert explain(a, frozen.name) =~ "its connection is not closed early, because its machine answers"

    {_, 0} = System.cmd("kill", ["-CONT", "#{frozen.pid}"])
    wait_until(fn -> member(a, frozen).state == :up end)
    refute File.read!(a.log) =~ "connection_closed"
  end

  test "a node whose server is delayed is not frozen" do
    [a, busy] = start_all(~w(a busy), true)
    follow(a)
    :ok = call(busy, :sys, :suspend, [:cluster_host])
    Process.sleep(7_000)
    :ok = call(busy, :sys, :resume, [:cluster_host])
    assert events(a) == []
  end

  test "with disconnect_after, a message does not open a lost connection, and a new peer does" do
    [a] = start_all(~w(a), disconnect_after: 3_000)
    [lost, bridge] = for name <- ~w(lost bridge), do: start(name)
    assert call(a, :rpc, :call, [lost.name, :erlang, :node, []]) == lost.name
    call(lost, :application, :set_env, [:kernel, :dist_auto_connect, :once])
    call(a, :erlang, :disconnect_node, [lost.name])
    wait_for_cluster([lost])
    assert call(a, :rpc, :call, [lost.name, :erlang, :node, []]) == {:badrpc, :nodedown}

    assert call(bridge, :net_kernel, :connect_node, [lost.name])
    assert call(bridge, :net_kernel, :connect_node, [a.name])
    wait_for_cluster([a, lost, bridge])
    refute File.read!(a.log) =~ "failed to connect"
  end

  test "a connection is not read any more when it is about to be closed" do
    [a, lost] = for name <- ~w(a lost), do: start(name)
    assert call(a, :net_kernel, :connect_node, [lost.name])

    code = """
    closing = spawn(:cluster_host_guard, :close, [[other]])
    is_waiting = fn _ -> Process.info(closing, :current_function) in [nil, {:current_function, {:timer, :sleep, 1}}] end
    Enum.find(Stream.cycle([1]), is_waiting)
    :rpc.call(other, :erlang, :node, [])
    """

    :ok = call(a, :application, :set_env, [:kernel, :dist_auto_connect, :once])
    assert {{:badrpc, :nodedown}, _} = call(a, Code, :eval_string, [code, [other: lost.name]])
  end

  test "without disconnect_after, dist_auto_connect is not changed" do
    [a] = start_all(~w(a), true)
    assert call(a, :application, :get_env, [:kernel, :dist_auto_connect]) == :undefined
  end

  test "the option secret replaces the cookie" do
    a = start("a")
    gossip = [strategy: "authenticated_gossip", config: [multicast_if: "127.0.0.1"]]
    options = [secret: "a secret for this test", topologies: [shop: gossip]]
    refute call(a, :cluster_host_config, :uses_cookie, [Map.new([failure_detector: true] ++ options)])

    assert {:error, {_, message}} =
             call(a, :cluster_host, :start_link, [[failure_detector: false] ++ options])

    assert message =~ "the option secret turns it on"
    start_clustered("b", options)
  end

  test "the option secret loses its white space, but the cookie and libcluster's secret keep theirs" do
    gossip = &[shop: [strategy: &1, config: [multicast_if: "127.0.0.1", port: 45_871] ++ &2]]
    ours = gossip.("authenticated_gossip", [])

    trimmed = for secret <- ["key", " key\n"], do: start_clustered("a", secret: secret, topologies: ours)
    wait_for_cluster(trimmed)

    libcluster = gossip.(Cluster.Strategy.AuthenticatedGossip, secret: "cookie\n")
    exact = [by_cookie, by_secret, by_libcluster] = [start("b"), start("c"), start("d")]
    for node <- exact, do: call(node, :erlang, :set_cookie, [:"cookie\n"])
    start_child(by_cookie, ClusterHost.child_spec(topologies: ours))
    start_child(by_secret, ClusterHost.child_spec(secret: [exact: "cookie\n"], topologies: ours))
    start_child(by_libcluster, ClusterHost.child_spec(topologies: libcluster))
    wait_until(fn -> member(by_secret, by_cookie) && member(by_secret, by_libcluster) end)
  end

  test "the migration guide's exact secret keeps a node with those that have libcluster's" do
    gossip =
      &[topologies: [shop: [strategy: &1, config: [multicast_if: "127.0.0.1", port: 45_872, secret: &2]]]]

    old = start_clustered("old", gossip.(Cluster.Strategy.AuthenticatedGossip, "key\n"))
    new = start_clustered("new", gossip.("authenticated_gossip", exact: "key\n"))
    wait_for_cluster([old, new])
  end

  test "disconnect_after is refused where it cannot work" do
    a = start("a")
    shop = [strategy: "epmd", config: [hosts: ["b@127.0.0.1"]]]

    for {topology, text} <- [
          {shop ++ [connect: "none"], "the failure detector watches none"},
          {shop ++ [failure_detector: false], "the failure detector watches none"}
        ] do
      options = [failure_detector: [disconnect_after: 0], topologies: [shop: topology]]
      assert {:error, {:invalid_configuration, message}} = call(a, :cluster_host, :start_link, [options])
      assert message =~ "failure_detector.disconnect_after: "
      assert message =~ text
    end
  end

  test "the log names a visitor that reaches only one member" do
    [a, b] = start_all(~w(a b), true)
    visitor = start("visitor")
    call(visitor, :erlang, :set_cookie, [b.name, :other])
    # If the member gave up first, `global` would disconnect the visitor instead.
    call(b, :application, :set_env, [:kernel, :global_connect_retries, 1_000])
    assert call(visitor, :net_kernel, :connect_node, [a.name])
    for node <- [a, b], do: wait_for_log(node, "visitor=#{visitor.name}")
  end

  test "explain shows the name that epmd lists at a discovered address" do
    unique = System.unique_integer([:positive])
    [old, new] = for image <- ~w(old new), do: "a-#{image}#{unique}@127.0.0.1"
    start_clustered(new, failure_detector: true)
    topologies = [shop: [strategy: "epmd", config: [hosts: [old]]]]
    a = start_clustered("a", failure_detector: true, topologies: topologies)
    text = wait_until(fn -> with text <- explain(a, :"#{old}"), do: text =~ "unanswered" && text end)
    [headline | _] = String.split(text, "\n")
    assert headline =~ ~r/is not registered at epmd on 127.0.0.1; registered there: .*#{new}/
    refute text =~ "secret"
  end
end
