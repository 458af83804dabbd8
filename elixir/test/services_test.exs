defmodule ServicesTest do
  @moduledoc "Elixir nodes in a cluster with other services. They share the failure detector's ports, so one test runs at a time."
  use ExUnit.Case
  import TestNode

  @moduletag :tmp_dir
  @cluster [cluster: "mixed", secret: "the secret of the mixed cluster", seeds: ["127.0.0.1"]]
  @ready ClusterHost.Ready.child_spec(grace_period: 0)

  # Starts the daemon of an instance of `web`, which could be written in any language.
  defp start_web(directory, port, zone) do
    start_daemon(directory, port, """
    node = { name = "web-#{port}@127.0.0.1", service = "web", addresses = ["127.0.0.1:#{port}"], attributes.zone = "#{zone}" }
    """)
  end

  defp start_daemon(directory, port, nodes) do
    socket = Path.join(System.tmp_dir!(), "web-#{System.unique_integer([:positive])}.sock")
    config = Path.join(directory, "web-#{port}.toml")

    File.write!(config, """
    cluster = "mixed"
    secret = "#{@cluster[:secret]}"
    seeds = ["127.0.0.1"]
    #{nodes}
    """)

    arguments = ~w(run --log-level off --listen unix:#{socket} --config) ++ [config]
    env = [{~c"XDG_STATE_HOME", to_charlist(directory)}]
    {:os_pid, pid} = Port.info(Port.open({:spawn_executable, program()}, args: arguments, env: env), :os_pid)
    on_exit(fn -> kill([pid]) end)
    %{name: :"web-#{port}@127.0.0.1", pid: pid, socket: socket}
  end

  defp program, do: Application.app_dir(:cluster_host, "priv/cluster-host")

  defp cli(%{socket: socket}, line),
    do: System.cmd(program(), String.split(line) ++ ["--api", "unix:#{socket}"], stderr_to_stdout: true)

  defp wait_for_endpoints(node, service, options \\ [], ports) do
    addresses = for port <- ports, do: "127.0.0.1:#{port}"

    wait_until(fn ->
      case call(node, ClusterHost, :endpoints, [service, options]) do
        {:ok, %{stale: false} = list} -> Enum.sort(for it <- list.endpoints, do: it.address) == addresses
        _ -> false
      end
    end)
  end

  defp command(node, line) do
    code = """
    {:ok, output} = StringIO.open("")
    Process.group_leader(self(), output)
    {ClusterHost.command(line), StringIO.flush(output)}
    """

    {result, _} = call(node, Code, :eval_string, [code, [line: line]])
    result
  end

  test "another service is an endpoint, but is never dialed and is no Erlang node", %{tmp_dir: directory} do
    [a, b] = for name <- ~w(a b), do: start_clustered(name, @cluster)
    wait_until(fn -> match?(%{state: :up}, member(a, b)) end)
    follow(a)
    web = start_web(directory, 8001, "eu")
    wait_for_endpoints(a, "web", [8001])

    assert {:ok, %{endpoints: [endpoint], isolated: false}} = call(a, ClusterHost, :endpoints, [:web])
    attributes = %{"service" => "web", "zone" => "eu"}

    assert endpoint == %{
             node: "web-8001@127.0.0.1",
             self: false,
             address: "127.0.0.1:8001",
             attributes: attributes
           }

    assert others(a) == [b.name]
    assert call(a, ClusterHost, :await_members, [3, 0]) == {:error, :timeout}
    assert call(a, ClusterHost, :explain, [web.name]) =~ "takes no Erlang connections"

    killed = daemon(a)
    kill([killed])
    wait_until(fn -> daemon(a) not in [nil, killed] end)
    wait_for_endpoints(a, "web", [8001])
    assert {_, 0} = cli(web, "drain")
    wait_for_endpoints(a, "web", [])
    refute web.name in Keyword.values(events(a))
  end

  test "a node is no endpoint while its machine is held, unless it ignores that", %{tmp_dir: directory} do
    file = Path.join(directory, "hold")
    File.write!(file, "replacing a disk\n")
    machine = [env: [{~c"CLUSTER_HOST_HOLD_FILE", to_charlist(file)}]]

    a = start_clustered("a", @cluster ++ [node: [service: "shop", port: 4001], ignore_hold: true], machine)
    b = start_clustered("b", @cluster ++ [node: [service: "shop", port: 4002]], machine)
    wait_until(fn -> match?(%{state: :leaving}, member(a, b)) end)
    wait_for_endpoints(a, "shop", [4001])

    File.rm!(file)
    wait_for_endpoints(a, "shop", [4001, 4002])
  end

  test "an application with another cookie is an endpoint while it serves" do
    a = start_clustered("a", @cluster)
    b = start("b")
    call(b, :erlang, :set_cookie, [:another])
    start_child(b, ClusterHost.child_spec(@cluster ++ [node: [service: "billing", port: 4001]]))
    wait_for_endpoints(a, "billing", [4001])
    assert %{state: :discovered} = member(a, b)

    :ok = call(b, ClusterHost, :drain, [])
    wait_for_endpoints(a, "billing", [])
  end

  test "endpoints come from ETS, can be narrowed, and can be watched", %{tmp_dir: directory} do
    a = start_clustered("a", @cluster ++ [name: Shop.Cluster, node: [attributes: [zone: "eu"]]])
    near = start_web(directory, 8001, "eu")
    start_web(directory, 8002, "us")
    wait_for_endpoints(a, "web", [8001, 8002])
    wait_for_endpoints(a, "web", [prefer: :zone], [8001])
    wait_for_endpoints(a, "web", [prefer: {:zone, "us"}], [8002])
    wait_for_endpoints(a, "web", [attributes: [zone: "us"]], [8002])
    assert {:error, {:invalid, text}} = call(a, ClusterHost, :endpoints, ["web", [tag: "a,b"]])
    assert text =~ "write one tag"

    named = fn -> call(a, ClusterHost, :endpoints, [Shop.Cluster, "web", []]) end
    assert {:ok, %{endpoints: [_, _]}} = named.()
    for name <- [:cluster_host, Shop.Cluster], do: :ok = call(a, :sys, :suspend, [name])
    assert {:ok, %{endpoints: [_, _]}} = named.()
    wait_for_endpoints(a, "web", [8001, 8002])
    for name <- [:cluster_host, Shop.Cluster], do: :ok = call(a, :sys, :resume, [name])

    code = """
    ClusterHost.watch("web", prefer: :zone)

    next = fn ->
      receive do: ({:cluster_host, %{type: :endpoints_changed, service: "web", result: {:ok, list}}} -> hd(list.endpoints).address)
    end

    first = next.()
    {_, 0} = System.cmd(program, ["drain", "--api", "unix:" <> socket])
    [first, next.()]
    """

    {seen, _} = call(a, Code, :eval_string, [code, [program: program(), socket: near.socket]])
    assert seen == ["127.0.0.1:8001", "127.0.0.1:8002"]
  end

  test "another daemon's services are endpoints, and any node can have named ports", %{tmp_dir: directory} do
    a = start_clustered("a", @cluster ++ [node: [service: "shop", ports: [metrics: 9200]]])

    start_daemon(directory, 8001, """
    services.web = { interface = "lo", port = 8001, ports.metrics = 9101 }
    services.web-2 = { interface = "lo", service = "web", port = 8002 }
    """)

    wait_for_endpoints(a, "web", [8001, 8002])
    wait_for_endpoints(a, "web", [port: :metrics], [9101])
    wait_for_endpoints(a, "shop", [port: "metrics"], [9200])
    assert others(a) == []
  end

  test "without its daemon, a node has stale endpoints and knows no role", %{tmp_dir: directory} do
    script = Path.join(directory, "cluster-host")
    File.write!(script, ~s(#!/bin/sh\nexec '#{program()}' "$@"\n))
    File.chmod!(script, 0o755)
    a = start_clustered("a", @cluster ++ [program: script])
    start_web(directory, 8001, "eu")
    wait_for_endpoints(a, "web", [8001])
    wait_for_endpoints(a, "web", [tag: :primary], [])

    File.rm!(script)
    kill([daemon(a)])

    wait_until(fn ->
      match?({:ok, %{stale: true, endpoints: [_]}}, call(a, ClusterHost, :endpoints, ["web"]))
    end)

    assert {:error, {:unknown, _}} = call(a, ClusterHost, :endpoints, ["web", [tag: :primary]])
    assert {:error, {:unknown, _}} = call(a, ClusterHost, :endpoints, ["other"])
  end

  test "a new query doesn't wait for a frozen daemon, and gets its answer later", %{tmp_dir: directory} do
    a = start_clustered("a", @cluster)
    start_web(directory, 8001, "eu")
    wait_for_endpoints(a, "web", [8001])
    frozen = daemon(a)
    {_, 0} = System.cmd("kill", ["-STOP", "#{frozen}"])

    # The first query is made before the server has noticed. A caller that timed out would get another text.
    queries = [[attributes: [zone: "eu"]], [peers: true]]

    for options <- queries do
      assert {:error, {:unknown, text}} = call(a, ClusterHost, :endpoints, ["web", options])
      assert text =~ "it is started again if this lasts"
    end

    {_, 0} = System.cmd("kill", ["-CONT", "#{frozen}"])
    for options <- queries, do: wait_for_endpoints(a, "web", options, [8001])
    assert daemon(a) == frozen
  end

  test "a frozen daemon's endpoints expire, and are current again when it continues", %{tmp_dir: directory} do
    a = start_clustered("a", @cluster)
    start_web(directory, 8001, "eu")
    wait_for_endpoints(a, "web", [8001])
    wait_for_endpoints(a, "web", [tag: :primary], [])
    frozen = daemon(a)
    {_, 0} = System.cmd("kill", ["-STOP", "#{frozen}"])

    # A daemon that was killed for hanging would give another text.
    role = fn -> call(a, ClusterHost, :endpoints, ["web", [tag: :primary]]) end
    assert {:error, {:unknown, text}} = wait_until(fn -> with {:ok, _} <- role.(), do: nil end)
    assert text =~ "it is started again if this lasts"

    wait_until(fn ->
      match?({:ok, %{stale: true, endpoints: [_]}}, call(a, ClusterHost, :endpoints, ["web"]))
    end)

    {_, 0} = System.cmd("kill", ["-CONT", "#{frozen}"])
    wait_for_endpoints(a, "web", [8001])
    wait_for_endpoints(a, "web", [tag: :primary], [])
    assert daemon(a) == frozen
  end

  test "a service's nodes find each other while unready, and are endpoints only while ready", %{
    tmp_dir: directory
  } do
    web = start_web(directory, 8001, "eu")
    [a, b] = nodes = Enum.map(~w(a b), &start/1)

    for {node, port} <- [{a, 4001}, {b, 4002}] do
      service = [service: "shop", addresses: ["127.0.0.1:#{port}"]]
      api = [listen: "unix:" <> Path.join(System.tmp_dir!(), "shop-#{port}.sock")]
      start_tree(node, [{ClusterHost, @cluster ++ [readiness: true, node: service, api: api]}])
    end

    own = %{socket: Path.join(System.tmp_dir!(), "shop-4001.sock")}
    for node <- nodes, do: assert(call(node, ClusterHost, :await_members, [2, 60_000]) == :ok)
    wait_until(fn -> elem(cli(web, "services"), 0) =~ ~r/shop +down +0 of 2 +0/ end)
    assert {_, 1} = cli(own, "ready")

    {:ok, _} = call(a, Supervisor, :start_child, [:shop, @ready])
    wait_for_endpoints(b, "shop", [4001])
    wait_until(fn -> elem(cli(web, "services shop"), 0) =~ ":4001" end)
    wait_until(fn -> match?({_, 0}, cli(own, "ready")) end)
    for node <- nodes, do: wait_until(fn -> call(node, ClusterHost, :ready_nodes, []) == [a.name] end)

    :ok = call(a, Supervisor, :terminate_child, [:shop, ClusterHost.Ready])
    wait_for_endpoints(b, "shop", [])
    assert %{state: :down, reason_code: :check_failed} = member(b, a)
    {:ok, _} = call(a, Supervisor, :restart_child, [:shop, ClusterHost.Ready])
    wait_for_endpoints(b, "shop", [4001])

    wait_until(fn -> elem(cli(web, "services shop"), 0) =~ ":4001" end)
    [release, _] = String.split(to_string(a.name), "@")
    assert {text, 1} = cli(web, "hold")
    assert text =~ "#{a.name}: in its release, run: bin/#{release} rpc 'ClusterHost.drain()'"
  end

  test "explain takes an address, as the command does", %{tmp_dir: directory} do
    a = start_clustered("a", @cluster)
    web = start_web(directory, 8001, "eu")
    wait_for_endpoints(a, "web", [8001])

    for subject <- ["127.0.0.1:8001", ~c"127.0.0.1", :"127.0.0.1", "#{web.name}"],
        do: assert(call(a, ClusterHost, :explain, [subject]) =~ "#{web.name} has been up")

    assert call(a, ClusterHost, :explain, ["127.0.0.9"]) =~ "no node is at 127.0.0.9"
    refute call(a, ClusterHost, :explain, ["--help"]) =~ "Usage"
  end

  test "status and doctor name the cookie when it's the secret" do
    gossip = [strategy: "authenticated_gossip", config: [multicast_if: "127.0.0.1", port: 45_873]]
    gossip = put_in(gossip[:config][:heartbeat_interval], 500)

    for source <- [[topologies: [shop: gossip]], [cluster: "shop", seeds: ["127.0.0.1:8950"]]] do
      right = start_clustered("right", [failure_detector: [port: 8950]] ++ source)
      wrong = start("wrong")
      call(wrong, :erlang, :set_cookie, [:"another one, long enough"])
      start_child(wrong, ClusterHost.child_spec([failure_detector: [port: 9950]] ++ source))

      for line <- ["status", "doctor"], do: wait_until(fn -> elem(command(wrong, line), 1) =~ "cookie" end)
      Enum.each([right, wrong], &stop/1)
    end
  end

  test "doctor names the port to open when it can't reach a peer's epmd" do
    ip = System.find_executable("ip") || "/sbin/ip"
    {_, 0} = System.cmd(ip, ~w(route add unreachable 127.2.0.1 table local))
    b = %{name: :"b@127.2.0.1"}
    a = start_clustered("a", topologies: [shop: [strategy: "epmd", config: [hosts: [b.name]]]])
    wait_until(fn -> match?(%{help: _}, member(a, b)) end)

    assert {{:error, 1}, report} = command(a, "doctor")
    assert report =~ ~r/^check failed: connection .* to fix it: .*allow TCP port 4369 on 127.2.0.1/m
  end

  test "the commands run without any configuration", %{tmp_dir: directory} do
    a = start_clustered("a", @cluster)
    web = start_web(directory, 8001, "eu")
    wait_for_endpoints(a, "web", [8001])

    assert {:ok, status} = command(a, "status")
    assert status =~ ~r/web +up +1 of 1/
    assert {:ok, explanation} = command(a, ["explain", "127.0.0.1:8001"])
    assert explanation =~ "#{web.name} has been up"
    assert {:ok, report} = command(a, "doctor")
    assert report =~ "1 of 1 members answer by UDP and TCP"
    refute report =~ @cluster[:secret]
    assert {{:error, 2}, refusal} = command(a, "run")
    assert refusal =~ "use one of status"

    for {line, text} <- [
          {"strategies gossip", "multicast_if"},
          {"plugins list", "strategy-gossip"},
          {"events --since 0", "#{web.name}"}
        ] do
      assert {:ok, output} = command(a, line)
      assert output =~ text
    end

    kill([web.pid])
    wait_until(fn -> elem(command(a, "forget #{web.name}"), 1) =~ "#{web.name} was removed" end)
  end
end
