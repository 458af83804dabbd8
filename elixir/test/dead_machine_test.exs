defmodule DeadMachineTest do
  @moduledoc """
  A connection closes when the source has dropped its node and the machine is dead. `make lab SUITE=failover` has the
  timing, libcluster's rule as the control, and the sidecar.
  """
  use ExUnit.Case
  import TestNode

  @moduletag :tmp_dir
  @check {:cluster_host_probe, :is_machine_dead, 1}

  # The other node has an address of its own on the loopback interface, so that a routing rule can cut it off.
  setup %{tmp_dir: directory} do
    host = "127.1.0.#{rem(System.unique_integer([:positive, :monotonic]), 250) + 1}"
    options = "[{ip,{#{String.replace(host, ".", ",")}}}]"
    b = start("b@#{host}", arguments: ~w(-kernel inet_dist_connect_options #{options}))
    %{b: b, host: host, list: Path.join(directory, "nodes.json")}
  end

  test "a dropped node is disconnected once its machine is dead, however long after the drop", context do
    %{b: b, host: host, list: list} = context
    a = start_listing(list, b, prune: [after: 0])
    write(list, [a])
    wait_until(fn -> member(a, b) == nil end)
    wait_for_checks(a)
    assert call(a, :erlang, :nodes, []) == [b.name]

    cut_off(host)
    wait_for_cluster([a])
    assert log(a) =~ "its machine does not answer"
  end

  test "the connection closes before the member's removal is due", %{b: b, host: host, list: list} do
    a = start_listing(list, b, prune: [after: "1h"])
    cut_off(host)
    write(list, [a])
    wait_for_cluster([a])
    wait_until(fn -> member(a, b) == nil end)
  end

  test "a dropped node that is paused stays connected", %{b: b, list: list} do
    a = start_listing(list, b, [])
    System.cmd("kill", ["-STOP", "#{b.pid}"])
    write(list, [a])
    wait_for_checks(a)
    assert call(a, :erlang, :nodes, []) == [b.name]
  end

  test "nothing closes with dns_cluster's query, or while disconnect_after decides", %{b: b, host: host} do
    a = start("a")
    true = call(a, :net_kernel, :connect_node, [b.name])
    cut_off(host)
    options = call(a, :cluster_host_config, :options, [[query: "shop.test"]])
    functions = call(a, :cluster_host_config, :functions, [options])
    request = %{"type" => "disconnect_if_dead", "node" => "#{b.name}"}

    call(a, :cluster_host_connector, :run, [request, functions["dns_cluster"]])
    call(a, :cluster_host_connector, :run, [Map.put(request, :is_guarded, true), functions[nil]])
    assert call(a, :erlang, :nodes, []) == [b.name]

    call(a, :cluster_host_connector, :run, [request, functions[nil]])
    wait_for_cluster([a])
  end

  # A tick would also close the connection in the end, so it has to be longer than the test.
  defp start_listing(list, b, topology) do
    write(list, [b])
    topologies = [shop: [strategy: "file", config: [path: list]] ++ topology]
    a = start_clustered("a", [topologies: topologies], arguments: ~w(-kernel net_ticktime 600))
    wait_for_cluster([a, b])
    {:module, _} = call(a, :code, :ensure_loaded, [:cluster_host_probe])
    1 = call(a, :erlang, :trace_pattern, [@check, true, [:call_count]])
    a
  end

  defp write(list, nodes) do
    File.write!(list <> ".new", :cluster_host_json.encode(Enum.map(nodes, &"#{&1.name}")))
    File.rename!(list <> ".new", list)
  end

  defp wait_for_checks(node),
    do: wait_until(fn -> elem(call(node, :erlang, :trace_info, [@check, :call_count]), 1) >= 3 end)

  defp cut_off(host) do
    ip = System.find_executable("ip") || "/sbin/ip"
    {_, 0} = System.cmd(ip, ~w(route add unreachable #{host} table local))
  end
end
