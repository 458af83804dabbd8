defmodule PostgresTest do
  @moduledoc "The options of libcluster_postgres 0.2.0, with a real PostgreSQL."
  use ExUnit.Case
  import TestNode

  @moduletag :real
  @password "it's a \\ password? "

  setup_all do
    directory = Path.join(System.tmp_dir!(), "cluster_host-postgres-#{System.pid()}")
    File.mkdir!(directory)
    File.write!(Path.join(directory, "password"), @password)

    # PostgreSQL does not run as root.
    run = fn command ->
      arguments = ~w(--user --map-user=1000 --map-group=1000 sh -ec) ++ [command]
      assert {_, 0} = System.cmd("unshare", arguments, cd: directory, stderr_to_stdout: true)
    end

    run.("""
    initdb --no-sync --username app --pwfile password --auth scram-sha-256 data
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout data/server.key -out data/server.crt
    pg_ctl start --pgdata data --log log --options "-c ssl=on -c fsync=off -k #{directory}"
    """)

    on_exit(fn -> run.("pg_ctl stop --pgdata data --mode immediate") && File.rm_rf!(directory) end)
    %{directory: directory}
  end

  defp start_with(config) do
    config = config ++ [hostname: "127.0.0.1", username: "app", password: @password, database: "postgres"]
    topologies = [shop: [strategy: LibclusterPostgres.Strategy, config: config]]
    start_clustered("a", [topologies, [start_timeout: 600_000]])
  end

  defp notify(channel, name) do
    arguments = ["-h", "127.0.0.1", "-U", "app", "-c", ~s(NOTIFY "#{channel}", '#{name}'), "postgres"]
    assert {_, 0} = System.cmd("psql", arguments, env: [{"PGPASSWORD", @password}])
  end

  test "nodes meet with each way to reach the database", %{directory: directory} do
    # `Repo.config()` of Ecto has options that are not those of a connection.
    repo = [
      otp_app: :shop,
      pool_size: 10,
      telemetry_prefix: [:shop, :repo],
      after_connect: {Shop, :setup, []}
    ]

    nodes =
      for config <- [
            [port: 5432, parameters: [], ssl: false, ssl_opts: nil, socket_options: nil] ++ repo,
            [ssl: [verify: :verify_none], parameters: [application_name: "a b", search_path: "x, public"]],
            [ssl: true, ssl_opts: [verify: :verify_none], heartbeat_interval: 5_000],
            [socket_dir: directory],
            [socket: Path.join(directory, ".s.PGSQL.5432")]
          ],
          do: start_with([channel_name: "ways"] ++ config)

    wait_for_cluster(nodes)
    wait_for_log(hd(nodes), "pool_size")
  end

  test "the default channel is made from the cookie" do
    a = start("a")
    call(a, :erlang, :set_cookie, [:"My-cookie=="])
    config = [hostname: "127.0.0.1", username: "app", password: @password, database: "postgres"]
    start_child(a, ClusterHost.child_spec([[shop: [strategy: LibclusterPostgres.Strategy, config: config]]]))
    wait_until(fn -> notify("My_cookie__", "old@127.0.0.1") && others(a) == [:"old@127.0.0.1"] end)
  end

  test "clusters with different channels stay apart" do
    [a, b, _] = for channel <- ~w(one one two), do: start_with(channel_name: channel)
    wait_for_cluster([a, b])
    # The start has read all nodes that are in the database.
    assert others(start_with(channel_name: "three")) == []
  end

  test "the server is verified unless the options turn this off" do
    wait_for_log(start_with(channel_name: "verified", ssl: true), "certificate")
  end
end
