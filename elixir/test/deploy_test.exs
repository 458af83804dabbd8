defmodule DeployTest do
  @moduledoc """
  Joins and rolling deploys of nodes that find each other through DNS. As behind a readiness probe, DNS lists a node only
  after it has started. The long series, with their controls, have the tag `deploys`.
  """
  use ExUnit.Case
  import TestNode

  @singletons ~w(billing mailer reports sweeper)a

  @shop """
  defmodule Shop.Singleton do
    # Runs on every node. The one that owns the name does the work, and the others wait to take over.
    use GenServer

    def start_link(name), do: GenServer.start_link(__MODULE__, name)
    def init(name), do: {:ok, claim(name)}
    def handle_info({:DOWN, _, _, _, _}, name), do: {:noreply, claim(name)}

    defp claim(name) do
      case :global.register_name(name, self()) do
        :yes -> File.write!(System.fetch_env!("JOURNAL"), "\#{name} \#{node()}\\n", [:append])
        :no -> Process.monitor(with :undefined <- :global.whereis_name(name), do: name)
      end

      name
    end
  end

  defmodule Shop.Cache do
    # It takes a while to warm up, and the children before it take a while to stop.
    use GenServer

    def start_link(_), do: Process.sleep(300) && GenServer.start_link(__MODULE__, nil, name: __MODULE__)
    def init(nil), do: {:ok, nil}
    def handle_call(key, _, nil), do: Process.sleep(2) && {:reply, key, nil}
  end

  defmodule Shop.Repo do
    use GenServer

    def start_link(_), do: GenServer.start_link(__MODULE__, nil)
    def init(nil), do: {:ok, Process.flag(:trap_exit, true)}
    def terminate(_, _), do: Process.sleep(200)
  end

  defmodule Shop.Client do
    # Sends one request after the other, each to the node that owns its key by rendezvous hashing.
    def start(list) do
      counts = :counters.new(2, [])
      :persistent_term.put(__MODULE__, counts)
      spawn(fn -> Enum.each(Stream.iterate(0, &(&1 + 1)), &:counters.add(counts, request(list, &1), 1)) end)
    end

    def counts do
      counts = :persistent_term.get(__MODULE__)
      %{served: :counters.get(counts, 1), failed: :counters.get(counts, 2)}
    end

    defp request({module, function}, key) do
      owner = Enum.max_by(apply(module, function, []), &:erlang.phash2({&1, key}))
      ^key = GenServer.call({Shop.Cache, owner}, key, 30_000)
      1
    catch
      _, _ -> Process.sleep(2) && 2
    end
  end
  """

  setup do
    :persistent_term.put(:listed, [])
    TestServers.start_dns(%{{~c"shop.test", :a} => fn -> :persistent_term.get(:listed) end})
    unique = System.unique_integer([:positive])
    journal = Path.join(System.tmp_dir!(), "journal-#{unique}")
    %{shop: %{journal: journal, program: TestServers.program(), options: [], children: []}}
  end

  test "joins and a rolling deploy start no second singleton", %{shop: shop} do
    assert deploy_singletons(shop, 2) == %{second_copies: 0, lost_nodes: 0}
  end

  test "a rolling deploy that routes by the ready list fails no request", %{shop: shop} do
    assert %{ready_nodes: %{failed: 0}, node_list: %{failed: failed}} = deploy_ring(shop, 1)
    assert failed > 0
  end

  describe "a long series" do
    @describetag :deploys
    @describetag timeout: :infinity

    for {label, options} <- [plain: [], disconnect_after: [failure_detector: [disconnect_after: 3_000]]] do
      test "30 joins and a rolling deploy start no second singleton: #{label}", %{shop: shop} do
        result = deploy_singletons(%{shop | options: unquote(options)}, 30)

        assert IO.inspect(result, label: "singletons, #{unquote(label)}") == %{
                 second_copies: 0,
                 lost_nodes: 0
               }
      end

      test "three rolling deploys by the ready list fail no request: #{label}", %{shop: shop} do
        result = deploy_ring(%{shop | options: unquote(options)}, 3)
        assert %{ready_nodes: %{failed: 0}} = IO.inspect(result, label: "ring, #{unquote(label)}")
        assert result.node_list.failed > 0
      end
    end

    test "the control: a start that doesn't wait runs second singletons", %{shop: shop} do
      shop = with_singletons(shop)
      join(shop, 1)
      join(%{shop | options: [start_timeout: 0]}, 2)
      assert IO.inspect(length(claims(shop)) - 4, label: "second copies without the wait") > 0
    end
  end

  defp with_singletons(shop),
    do: %{
      shop
      | children: for(name <- @singletons, do: %{id: name, start: {Shop.Singleton, :start_link, [name]}})
    }

  defp claims(shop), do: String.split(File.read!(shop.journal), "\n", trim: true)

  # A singleton may start once at first, and once more whenever its node stops. Any other start is a second copy.
  defp deploy_singletons(shop, joins) do
    shop = with_singletons(shop)
    old = for number <- 1..3, do: list(join(shop, number))

    lost_in_joins =
      for number <- 11..(10 + joins) do
        new = join(shop, number)
        lost = count_lost([new | old])
        leave(new)
        lost
      end

    {nodes, {takeovers, lost_in_deploy}} =
      Enum.reduce(old, {old, {0, 0}}, fn replaced, {nodes, {takeovers, lost}} ->
        nodes = [list(join(shop, replaced.number + 100)) | nodes]
        lost = lost + count_lost(nodes)
        owned = Enum.count(owners(replaced), &(&1 == replaced.name))
        leave(replaced)
        nodes = nodes -- [replaced]
        wait_for_cluster(nodes)

        for node <- nodes,
            do: wait_until(fn -> Enum.all?(owners(node), &(&1 not in [nil, replaced.name])) end)

        {nodes, {takeovers + owned, lost}}
      end)

    expected = length(@singletons) + takeovers
    wait_until(fn -> length(claims(shop)) >= expected end)
    lost = Enum.sum(lost_in_joins) + lost_in_deploy + count_lost(nodes)
    %{second_copies: length(claims(shop)) - expected, lost_nodes: lost}
  end

  defp owners(node) do
    for name <- @singletons do
      with pid when is_pid(pid) <- call(node, :global, :whereis_name, [name]), do: node(pid), else: (_ -> nil)
    end
  end

  # Conflicts are resolved by the time `global` has synchronized.
  defp count_lost(nodes) do
    wait_for_cluster(nodes)
    for node <- nodes, do: :ok = call(node, :global, :sync, [])
    Enum.count(nodes, &(call(&1, :erlang, :whereis, [:shop]) == :undefined))
  end

  # Two clients watch the same deploy: one routes by the ready list, and the control by `Node.list()`. Both clients run a
  # cache too, so the control's requests to the other client don't count against it.
  defp deploy_ring(shop, rounds) do
    shop = %{shop | options: [readiness: true] ++ shop.options, children: [Shop.Repo, Shop.Cache]}
    serving = %{shop | children: shop.children ++ [ClusterHost.Ready]}
    first = for number <- 1..2, do: list(join(serving, number))
    clients = for number <- 3..4, do: list(join(shop, number))
    lists = Enum.zip(clients, ready_nodes: {ClusterHost, :ready_nodes}, node_list: {Node, :list})
    for {client, {_, function}} <- lists, do: call(client, Shop.Client, :start, [function])

    Enum.reduce(1..rounds, first, fn _, nodes ->
      for replaced <- nodes do
        new = list(join(serving, replaced.number + 10))
        leave(replaced)
        new
      end
    end)

    for {client, {name, _}} <- lists, into: %{} do
      assert %{served: served} = counts = call(client, Shop.Client, :counts, [])
      assert served > 0
      {name, counts}
    end
  end

  defp join(shop, number) do
    node = start("deployed@127.0.1.#{number}", deployed_options(shop, number))
    define(node, @shop)
    options = [query: "shop.test", interval: 200, program: shop.program, start_timeout: 600_000]
    start_tree(node, [{ClusterHost, Keyword.merge(options, shop.options)} | shop.children])
    Map.put(node, :number, number)
  end

  # All nodes have the same basename, so they share a fixed port instead of epmd, each at its own address.
  defp deployed_options(shop, number) do
    [
      arguments:
        ~w(-start_epmd false -erl_epmd_port 9100 -kernel inet_dist_use_interface {127,0,1,#{number}}),
      env: [{~c"JOURNAL", to_charlist(shop.journal)}]
    ]
  end

  defp list(node) do
    :persistent_term.put(:listed, [{127, 0, 1, node.number} | :persistent_term.get(:listed)])
    node
  end

  # `init:stop` stops applications before the distribution, but the test's tree belongs to no application.
  defp leave(node) do
    :persistent_term.put(:listed, :persistent_term.get(:listed) -- [{127, 0, 1, node.number}])
    call(node, :supervisor, :terminate_child, [:tests, :shop])
    call(node, :init, :stop, [])
    wait_for_end(node.pid)
  end
end
