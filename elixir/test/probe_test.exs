defmodule ProbeTest do
  @moduledoc "The package's check for a dead machine, with the cases that the sidecar's check is tested with."
  use ExUnit.Case

  @cases "crates/cluster-erlang/src/connector/sidecar/machine/cases.txt"
  @loopback {127, 0, 0, 1}
  @port_please2_req 122

  test "a machine is dead only if nothing answers" do
    lines =
      System.fetch_env!("GUIDE_SOURCE") |> Path.join(@cases) |> File.read!() |> String.split("\n", trim: true)

    cases = for line <- lines, not String.starts_with?(line, "#"), do: String.split(line)
    cases |> Enum.map(&Task.async(fn -> check(&1) end)) |> Task.await_many(:infinity)
  end

  defp check([ping, peer, fixed, epmd, machine] = row) do
    {_, peer_port} = open(peer)
    {_, fixed_port} = open(fixed)
    {epmd_socket, epmd_port} = open(epmd)
    ports = %{peer: {@loopback, peer_port}, fixed: fn -> fixed_port end, epmd: epmd_port}
    delay = Map.fetch!(%{"prompt" => 0, "late" => 400, "never" => :infinity}, ping)

    is_dead = :cluster_host_probe.is_machine_silent(fn -> Process.sleep(delay) end, ports)
    assert {row, is_dead} == {row, machine == "dead"}

    if epmd == "accepts" do
      {:ok, connection} = :socket.accept(epmd_socket)
      assert {:ok, <<size::16, @port_please2_req, name::binary>>} = :socket.recv(connection)
      assert size == 1 + byte_size(name)
    end
  end

  defp open("none"), do: {nil, :none}

  defp open(behavior) do
    {:ok, socket} = :socket.open(:inet, :stream)
    :ok = :socket.bind(socket, %{family: :inet, addr: @loopback, port: 0})
    {:ok, %{port: port}} = :socket.sockname(socket)

    case behavior do
      "accepts" ->
        :ok = :socket.listen(socket, 8)

      "refuses" ->
        :ok

      # Linux ignores new connections while the backlog is full.
      "silent" ->
        :ok = :socket.listen(socket, 0)
        {:ok, _} = :gen_tcp.connect(@loopback, port, active: false)
    end

    {socket, port}
  end
end
