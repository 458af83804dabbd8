defmodule DisconnectStatusTest do
  @moduledoc "`disconnect_after` is never lost without a sign, and the package names its risks."
  use ExUnit.Case
  import TestNode

  @guarded [failure_detector: [disconnect_after: 3_000]]

  defp listing(names), do: [shop: [strategy: Cluster.Strategy.Epmd, config: [hosts: names]]]
  defp status(node), do: call(node, ClusterHost, :disconnect_status, [])

  defp wait_for_obstacles(node, expected),
    do: wait_until(fn -> Enum.map(status(node).obstacles, &{&1.node, &1.reason_code}) == expected end)

  defp count_in_log(node, text) do
    :ok = call(node, :logger_std_h, :filesync, [:default])
    length(String.split(File.read!(node.log), text)) - 1
  end

  # Lets the server do its regular work twice.
  defp tick(node) do
    for _ <- 1..2, do: call(node, :erlang, :send, [:cluster_host, :tick])
    status(node)
  end

  test "each form of the options applies disconnect_after" do
    topologies = listing([:"absent@127.0.0.1"])
    assert status(start_clustered("a", topologies: topologies)) == %{status: :off, obstacles: []}

    for options <- [
          [topologies: topologies] ++ @guarded,
          [topologies, [name: Shop.Cluster, strategy: :one_for_one] ++ @guarded],
          [query: "shop.test", start_timeout: 0] ++ @guarded
        ] do
      a = start_clustered("a", options)
      wait_until(fn -> status(a) == %{status: :in_effect, obstacles: []} end)
      assert call(a, :application, :get_env, [:kernel, :dist_auto_connect]) == {:ok, :once}
    end
  end

  test "the application environment applies the option with a query, and is refused without a source" do
    a = start("a")
    :ok = call(a, :application, :set_env, [[cluster_host: @guarded], [persistent: true]])
    assert {:error, {:invalid_configuration, text}} = call(a, :cluster_host, :start_link, [[topologies: []]])
    assert text =~ "failure_detector: has no effect in the environment"
    overriding = [topologies: [], failure_detector: true]
    assert {:error, {:invalid_configuration, ^text}} = call(a, :cluster_host, :start_link, [overriding])
    :ok = call(a, :application, :set_env, [[cluster_host: [query: "shop.test", start_timeout: 0]]])
    {:ok, _} = call(a, :application, :ensure_all_started, [:cluster_host])
    wait_until(fn -> status(a).status == :in_effect end)
  end

  test "the function, telemetry, doctor and one warning name an obstacle" do
    [a, visitor] = for name <- ~w(a visitor), do: start(name)
    define(a, "defmodule :telemetry do def execute(name, a, b), do: :persistent_term.put(name, {a, b}) end")
    event = fn -> call(a, :persistent_term, :get, [[:cluster_host, :disconnect_status], nil]) end
    api = "unix:#{System.tmp_dir!()}/status.sock"
    program = Application.app_dir(:cluster_host, "priv/cluster-host")
    doctor = fn -> System.cmd(program, ["doctor", "--api", api]) end
    start_child(a, ClusterHost.child_spec([topologies: listing([a.name]), api: [listen: api]] ++ @guarded))
    assert call(start("shell", arguments: ["-hidden"]), :net_kernel, :connect_node, [a.name])
    assert {text, 0} = doctor.()
    assert text =~ ~r/disconnect_after .* it is in effect/

    assert call(visitor, :net_kernel, :connect_node, [a.name])
    wait_for_obstacles(a, [{visitor.name, :unanswered}])
    wait_until(fn -> match?({%{obstacles: 1, system_time: _}, %{status: :prevented}}, event.()) end)
    assert {text, 1} = doctor.()
    assert text =~ "#{visitor.name} prevents it"
    wait_for_log(a, "disconnect_after not in effect nodes=#{visitor.name}")

    start_child(visitor, ClusterHost.child_spec(failure_detector: true, topologies: listing([a.name])))
    wait_for_obstacles(a, [{visitor.name, :option_missing}])
    # The daemon looks for new obstacles every 5 s.
    Process.sleep(6_000)
    stop(visitor)
    wait_until(fn -> match?({%{obstacles: 0}, %{status: :in_effect}}, event.()) end)
    assert count_in_log(a, "not in effect") == 1
  end

  test "a connected node takes part without being a member, and can become one" do
    [a, unready] = for name <- ~w(a unready), do: start(name)
    path = Path.join(System.tmp_dir!(), "ready")
    File.write!(path, "#{a.name}\n")
    options = [topologies: [shop: [strategy: "file", config: [path: path]]], node: [attributes: [zone: "x"]]]
    assert call(unready, :net_kernel, :connect_node, [a.name])
    start_child(a, ClusterHost.child_spec(options ++ @guarded))
    wait_for_obstacles(a, [{unready.name, :unanswered}])
    start_child(unready, ClusterHost.child_spec(options ++ @guarded))
    wait_for_obstacles(a, [])
    assert others(a) == []

    File.write!(path, "#{a.name}\n#{unready.name}\n")
    wait_until(fn -> call(a, ClusterHost, :explain, [unready.name]) =~ ~r/zone=x.*  alive at/s end)

    {_, 0} = System.cmd("kill", ["-STOP", "#{daemon(unready)}"])
    wait_for_obstacles(unready, [{unready.name, :not_running}])
    for node <- [unready, a], do: wait_for_obstacles(node, [])
  end

  # A FLAME runner discovers nobody, and connects to its parent itself.
  test "a node with query: :ignore takes part" do
    a = start("a")
    start_child(a, ClusterHost.child_spec([cluster: "shop", topologies: listing([a.name])] ++ @guarded))
    runner = start("runner")
    assert call(runner, :net_kernel, :connect_node, [a.name])
    wait_for_obstacles(a, [{runner.name, :unanswered}])

    start_child(runner, ClusterHost.child_spec([cluster: "shop", query: :ignore] ++ @guarded))
    for node <- [a, runner], do: wait_until(fn -> status(node).status == :in_effect end)
    refute log(runner) =~ "without a topology"
  end

  @tag :real
  test "Mnesia causes one warning as soon as it has replicas, and only with the option" do
    a = start_clustered("a", @guarded)
    b = start_clustered("b", failure_detector: true)
    for node <- [a, b], do: :ok = call(node, :mnesia, :start, [])
    {:atomic, :ok} = call(a, :mnesia, :create_table, [:orders, []])
    tick(a)
    assert count_in_log(a, "can split Mnesia") == 0

    {:ok, [_]} = call(b, :mnesia, :change_config, [:extra_db_nodes, [a.name]])
    {:atomic, :ok} = call(b, :mnesia, :add_table_copy, [:orders, b.name, :ram_copies])
    wait_for_log(a, "can split Mnesia")
    Enum.each([a, b], &tick/1)
    assert Enum.map([a, b], &count_in_log(&1, "can split Mnesia")) == [1, 0]
  end

  test "a distributed application causes one warning" do
    name = "a#{System.unique_integer([:positive])}@127.0.0.1"
    a = start_clustered(name, @guarded, arguments: ["-kernel", "distributed", "[{shop,['#{name}']}]"])
    b = start_clustered("b", @guarded)
    Enum.each([a, b], &tick/1)
    assert Enum.map([a, b], &count_in_log(&1, "kernel.distributed")) == [1, 0]
  end
end
