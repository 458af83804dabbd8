{:module, _, event_log, _} =
  defmodule EventLog do
    @moduledoc "Keeps the types and nodes of all events. Runs on the nodes of the tests."
    use GenServer

    def start_link(_), do: GenServer.start_link(__MODULE__, nil, name: __MODULE__)
    def events, do: GenServer.call(__MODULE__, :events)

    @impl true
    def init(nil) do
      ClusterHost.subscribe()
      {:ok, []}
    end

    @impl true
    def handle_info({:cluster_host, %{type: :ready_changed, nodes: nodes}}, events),
      do: {:noreply, [{:ready_changed, nodes} | events]}

    def handle_info({:cluster_host, event}, events), do: {:noreply, [{event.type, event.node} | events]}

    @impl true
    def handle_call(:events, _from, events), do: {:reply, Enum.reverse(events), events}
  end

Application.put_env(:ex_unit, :event_log, event_log)

defmodule TestNode do
  @moduledoc """
  Real nodes. The test controls them through their standard input, so that they are connected only by `ClusterHost`.
  """

  @deadline_ms 60_000

  @doc """
  Starts a node. If `name` has no host, it is the beginning of a new name. The options are `paths` of code, `arguments`, and `env`.
  With `distributed: false`, the node has no name.
  """
  def start(name, options \\ []) do
    unique = System.unique_integer([:positive])
    name = if name =~ "@", do: name, else: "#{name}#{unique}@127.0.0.1"
    [short, host] = String.split(name, "@")
    log = Path.join(System.tmp_dir!(), "cluster_host-#{System.pid()}-#{unique}.log")
    handler = ~s([{handler,default,logger_std_h,\#{config=>\#{file=>"#{log}"}}}])
    apps = for app <- [:cluster_host, :elixir, :logger], do: Application.app_dir(app, "ebin")
    paths = Enum.flat_map(Keyword.get(options, :paths, apps), &["-pa", &1])
    arguments = ~w(-setcookie test -kernel logger #{handler}) ++ paths

    settings = %{
      connection: :standard_io,
      wait_boot: @deadline_ms,
      args: Enum.map(arguments ++ Keyword.get(options, :arguments, []), &to_charlist/1),
      env: Keyword.get(options, :env, [])
    }

    naming = %{name: to_charlist(short), host: to_charlist(host), longnames: true}
    naming = if Keyword.get(options, :distributed, true), do: naming, else: %{}
    {:ok, peer, _} = :peer.start(Map.merge(settings, naming))

    pid = List.to_integer(:peer.call(peer, :os, :getpid, []))
    ExUnit.Callbacks.on_exit(fn -> File.rm(log) end)
    ExUnit.Callbacks.on_exit(fn -> kill([pid]) end)
    %{name: String.to_atom(name), peer: peer, pid: pid, log: log}
  end

  @doc "Starts a node with `ClusterHost`."
  def start_clustered(name, options, node_options \\ []) do
    node = start(name, node_options)
    start_child(node, ClusterHost.child_spec(options))
    node
  end

  @doc "Starts a process under a supervisor of the node."
  def start_child(node, spec) do
    # A start must not block `kernel_safe_sup`, because the first connection starts the resolver under it.
    own = %{id: :tests, start: {Supervisor, :start_link, [[], [strategy: :one_for_one, name: :tests]]}}
    call(node, :supervisor, :start_child, [:kernel_safe_sup, own])
    {:ok, _} = call(node, :supervisor, :start_child, [:tests, spec])
  end

  @doc "Starts a supervisor with these children, as an application does. It is not restarted if it gives up."
  def start_tree(node, children) do
    start = {Supervisor, :start_link, [children, [strategy: :one_for_one, name: :shop]]}
    start_child(node, %{id: :shop, start: start, type: :supervisor, restart: :temporary})
  end

  @doc "Compiles modules, and loads them into a node."
  def define(node, source) do
    for {module, code} <- compile(source),
        do: {:module, _} = call(node, :code, :load_binary, [module, ~c"test", code])
  end

  # Many nodes load the same modules.
  defp compile(source) do
    with nil <- :persistent_term.get({__MODULE__, source}, nil) do
      modules = Code.compile_string(source)
      for {module, _} <- modules, do: :code.delete(module) && :code.purge(module)
      :persistent_term.put({__MODULE__, source}, modules)
      modules
    end
  end

  @doc "Returns the names of the other members, in their order."
  def others(node, arguments \\ []) do
    Enum.sort(for %{self: false, name: name} <- call(node, ClusterHost, :members, arguments), do: name)
  end

  @doc "Returns the node's view of a member, or `nil`."
  def member(node, other), do: Enum.find(call(node, ClusterHost, :members, []), &(&1.name == other.name))

  @doc "Returns everything that the node has logged so far."
  def log(node) do
    :ok = call(node, :logger_std_h, :filesync, [:default])
    File.read!(node.log)
  end

  @doc "Waits until the log of a node contains a text."
  def wait_for_log(node, text), do: wait_until(fn -> File.read!(node.log) =~ text end)

  @doc "Begins to keep the events of the node."
  def follow(node) do
    {:module, _} =
      call(node, :code, :load_binary, [EventLog, ~c"EventLog", Application.get_env(:ex_unit, :event_log)])

    start_child(node, EventLog.child_spec(nil))
  end

  @doc "Returns the events since `follow/1`."
  def events(node), do: call(node, EventLog, :events, [])

  def call(node, module, function, arguments),
    do: :peer.call(node.peer, module, function, arguments, @deadline_ms)

  @doc """
  Returns how many reductions a process of the node uses while a function runs. It's the least of three runs, because
  garbage collection counts too.
  """
  def work(node, process, function) do
    Enum.min(
      for _ <- 1..3 do
        before = reductions(node, process)
        function.()
        reductions(node, process) - before
      end
    )
  end

  defp reductions(node, name) when is_atom(name), do: reductions(node, call(node, :erlang, :whereis, [name]))
  defp reductions(node, pid), do: elem(call(node, :erlang, :process_info, [pid, :reductions]), 1)

  @doc "Stops a node as its service manager does, and waits until its processes have ended."
  def stop(node) do
    daemon = daemon(node)
    call(node, :init, :stop, [])
    Enum.each([node.pid, daemon], &wait_for_end/1)
  end

  @doc "Returns the process ID of `cluster-host`, or `nil` if it does not run."
  def daemon(node) do
    ports = node |> call(:erlang, :ports, []) |> Enum.map(&call(node, :erlang, :port_info, [&1]))
    Enum.find_value(ports, &(is_list(&1) && to_string(&1[:name]) =~ "cluster-host" && &1[:os_pid]))
  end

  @doc "Kills processes, and waits until they have ended."
  def kill(pids) when is_list(pids) do
    System.cmd("kill", ["-9" | Enum.map(pids, &to_string/1)], stderr_to_stdout: true)
    Enum.each(pids, &wait_for_end/1)
  end

  @doc "Waits until a process has ended."
  def wait_for_end(pid), do: wait_until(fn -> not File.exists?("/proc/#{pid}") end)

  @doc "Waits until each node is connected with all others, and with no other node."
  def wait_for_cluster(nodes) do
    names = nodes |> Enum.map(& &1.name) |> Enum.sort()
    wait_until(fn -> Enum.all?(nodes, &(Enum.sort([&1.name | call(&1, :erlang, :nodes, [])]) == names)) end)
  end

  @doc "Waits until a function returns neither `nil` nor `false`, and returns the value."
  def wait_until(function, deadline \\ System.monotonic_time(:millisecond) + @deadline_ms) do
    cond do
      value = function.() -> value
      System.monotonic_time(:millisecond) > deadline -> ExUnit.Assertions.flunk("waited too long")
      true -> Process.sleep(20) && wait_until(function, deadline)
    end
  end
end

defmodule TestLibcluster do
  @moduledoc """
  The package doesn't depend on libcluster, so these modules stand in for the contract that libcluster 3.5 has with a
  strategy. If `LIBCLUSTER_EBIN` lists the `ebin` directories of libcluster and telemetry, the real ones run instead.
  """

  @stand_ins """
  defmodule Cluster.Supervisor do
    use Supervisor
    @defaults %{
      config: [],
      connect: {:net_kernel, :connect_node, []},
      disconnect: {:erlang, :disconnect_node, []},
      list_nodes: {:erlang, :nodes, [:connected]}
    }

    def start_link([_, options] = arguments), do: Supervisor.start_link(__MODULE__, arguments, options)

    def init([topologies, options]) do
      children =
        for {name, topology} <- topologies do
          state = Map.new(@defaults, fn {key, default} -> {key, topology[key] || default} end)
          %{id: name, start: {topology[:strategy], :start_link, [[Map.put(state, :topology, name)]]}}
        end

      Supervisor.init(children, Keyword.put(options, :strategy, :one_for_one))
    end
  end

  defmodule Cluster.Strategy do
    def connect_nodes(_, connect, list, nodes) do
      failed = for node <- nodes -- [node() | run(list, [])], run(connect, [node]) != true, do: {node, false}
      if failed == [], do: :ok, else: {:error, failed}
    end

    def disconnect_nodes(_, disconnect, list, nodes) do
      for node <- run(list, []), node in nodes, do: true = run(disconnect, [node])
      :ok
    end

    defp run({module, function, arguments}, more), do: apply(module, function, arguments ++ more)
  end
  """

  # It looks up `config[:nodes]` in `init`, or with `config[:delay]` right after it. The test decides what it finds later.
  @strategy """
  defmodule Shop.Strategy do
    use GenServer
    @compile {:no_warn_undefined, Cluster.Strategy}

    def start_link([state]), do: GenServer.start_link(__MODULE__, state, name: __MODULE__)
    def connect(nodes), do: GenServer.call(__MODULE__, {:connect, nodes}, :infinity)
    def disconnect(nodes), do: GenServer.call(__MODULE__, {:disconnect, nodes})

    def init(state) do
      unless state.config[:delay], do: connect(state, state.config[:nodes])
      {:ok, state, if(state.config[:delay], do: 0, else: :infinity)}
    end

    def handle_info(:timeout, state) do
      Process.sleep(state.config[:delay])
      connect(state, state.config[:nodes])
      {:noreply, state}
    end

    def handle_call({:connect, nodes}, _, state), do: {:reply, connect(state, nodes), state}

    def handle_call({:disconnect, nodes}, _, state),
      do: {:reply, Cluster.Strategy.disconnect_nodes(state.topology, state.disconnect, state.list_nodes, nodes), state}

    defp connect(_, nil), do: :ok
    defp connect(state, nodes), do: Cluster.Strategy.connect_nodes(state.topology, state.connect, state.list_nodes, nodes)
  end
  """

  @doc "Starts a node that has libcluster and `Shop.Strategy`."
  def start(name, options \\ []) do
    node = TestNode.start(name, options)

    if paths = System.get_env("LIBCLUSTER_EBIN") do
      TestNode.call(node, :code, :add_paths, [Enum.map(String.split(paths, ":"), &to_charlist/1)])
      {:ok, _} = TestNode.call(node, :application, :ensure_all_started, [:telemetry])
    else
      TestNode.define(node, @stand_ins)
    end

    TestNode.define(node, @strategy)
    node
  end
end

defmodule TestServers do
  @moduledoc "A DNS server and an HTTP server, on their default ports. They end with the test."

  @doc "Returns a program that runs `cluster-host` with this DNS server and with a token for Kubernetes."
  def program do
    path = Path.join(System.tmp_dir!(), "cluster-host-in-pod-#{System.unique_integer([:positive])}")

    File.write!(path, """
    #!/usr/bin/env -S unshare --mount sh -e
    echo nameserver 127.0.0.1 > "$0.conf"
    mount --bind "$0.conf" /etc/resolv.conf
    mount -t tmpfs tmpfs /run
    mkdir -p /run/secrets/kubernetes.io/serviceaccount
    echo token > /run/secrets/kubernetes.io/serviceaccount/token
    exec "$0.real" "$@"
    """)

    File.chmod!(path, 0o755)
    File.ln_s!(Application.app_dir(:cluster_host, "priv/cluster-host"), path <> ".real")
    ExUnit.Callbacks.on_exit(fn -> Enum.each([path, path <> ".conf", path <> ".real"], &File.rm/1) end)
    path
  end

  @doc "Serves one record, a list of records, or the list that a function returns, for each name and type."
  def start_dns(records) do
    {:ok, socket} = :gen_udp.open(53, [:binary, active: false, ip: :loopback])

    serve(:dns, fn -> :gen_udp.recv(socket, 0) end, fn {address, port, bytes} ->
      {:ok, request} = :inet_dns.decode(bytes)
      [query] = :inet_dns.msg(request, :qdlist)
      [name, type] = :inet_dns.dns_query(query, [:domain, :type])
      entry = records[{:string.lowercase(name), type}]
      found = if is_function(entry), do: entry.(), else: List.wrap(entry)
      answers = for data <- found, do: :inet_dns.make_rr(domain: name, type: type, class: :in, data: data)
      header = :inet_dns.make_header(:inet_dns.msg(request, :header), qr: true, ra: true)
      response = :inet_dns.make_msg(header: header, qdlist: [query], anlist: answers)
      :gen_udp.send(socket, address, port, :inet_dns.encode(response))
    end)
  end

  @doc "Serves JSON for each path."
  def start_http(bodies) do
    {:ok, listener} = :gen_tcp.listen(80, [:binary, active: false, ip: :loopback, reuseaddr: true])

    serve(:http, fn -> :gen_tcp.accept(listener) end, fn socket ->
      with {:ok, "GET " <> request} <- :gen_tcp.recv(socket, 0) do
        [path | _] = String.split(request, [" ", "?"])
        :gen_tcp.send(socket, ["HTTP/1.0 200 OK\r\n\r\n", :cluster_host_json.encode(bodies[path])])
      end

      :gen_tcp.close(socket)
    end)
  end

  defp serve(id, next, handle) do
    requests = next |> Stream.repeatedly() |> Stream.take_while(&match?({:ok, _}, &1))

    ExUnit.Callbacks.start_supervised!({Task, fn -> for {:ok, request} <- requests, do: handle.(request) end},
      id: id
    )
  end
end

# The process ID is the same in each namespace, so each run has its own directory.
scratch = Path.join(System.tmp_dir!(), "cluster_host-#{System.os_time()}")
File.mkdir!(scratch)
System.put_env("TMPDIR", scratch)
System.at_exit(fn _ -> File.rm_rf(scratch) end)

# The machine that runs the tests may be held.
System.put_env("CLUSTER_HOST_HOLD_FILE", Path.join(scratch, "no-hold"))

# `make lab SUITE=newest-otp` includes the tests that need Gleam, PostgreSQL, Mnesia or SASL, and `make test-long`
# those that need rebar3. `make lab SUITE=elixir OPTIONS="--only deploys"` runs the long series of deploys.
ExUnit.start(timeout: 300_000, exclude: [:real, :rebar3, :deploys])
