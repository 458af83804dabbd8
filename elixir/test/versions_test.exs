defmodule VersionsTest do
  @moduledoc "The package with the program of a neighbouring release, which a script plays."
  use ExUnit.Case, async: true
  import TestNode

  @moduletag :tmp_dir

  # Starts a node whose program sends these messages. Returns the node, and a function that waits for a result.
  defp play(directory, messages) do
    [program, output, input] = for name <- ~w(program output input), do: Path.join(directory, name)
    File.write!(output, Enum.map(messages ++ [%{type: :started}], &[:cluster_host_json.encode(&1), ?\n]))
    File.touch!(input)

    File.write!(program, """
    #!/bin/sh
    read -r first
    case $first in *'"check":true'*) echo '{"type":"checked","errors":[]}'; exit; esac
    cat '#{output}'
    cat >> '#{input}'
    """)

    File.chmod!(program, 0o755)
    node = start_clustered("a", topologies: [], program: program, start_timeout: 600_000)

    find = fn id ->
      lines = input |> File.read!() |> String.split("\n") |> Enum.drop(-1)
      lines |> Enum.map(&:cluster_host_json.decode/1) |> Enum.find(&(&1["id"] == id))
    end

    {node, fn id -> wait_until(fn -> find.(id) end) end}
  end

  test "the requests of the last release have their results", %{tmp_dir: directory} do
    {node, result} =
      play(directory, [
        %{type: :hello, protocol: 1, version: "0.1.0"},
        %{type: :log, level: :warn, text: "a warning", node: nil},
        %{type: :list, id: 1},
        %{type: :test_connections, id: 2, timeout_ms: 100},
        %{type: :connect, id: 3, node: "absent@127.0.0.1"},
        %{type: :disconnect, id: 4, node: "absent@127.0.0.1"}
      ])

    assert %{"type" => "result", "nodes" => []} = result.(1)
    assert %{"nodes" => [], "silent" => []} = result.(2)
    assert %{"error" => _} = result.(3)
    assert %{"retained" => _} = result.(4)
    wait_for_log(node, "a warning")
  end

  test "unknown messages, values and keys lose no member", %{tmp_dir: directory} do
    member = &%{name: &1, state: &2, topologies: [], weight: 0.5}

    {node, result} =
      play(directory, [
        %{type: :resync, members: Enum.map(~w(a@h b@h c@h), &member.(&1, :up))},
        %{type: :node_down, node: "a@h", member: member.("a@h", :down), id: "a new key"},
        %{type: :node_warming, node: "b@h", member: member.("b@h", :warming)},
        %{type: :node_measured, node: "c@h", member: nil},
        %{type: :hint, node: "c@h"},
        %{type: :measure, id: 1}
      ])

    assert result.(1)["error"] =~ "has no request measure"
    names = for %{name: name, weight: 0.5} <- call(node, ClusterHost, :members, []), do: name
    assert names == [:a@h, :b@h, :c@h]
    assert [%{state: :down}, %{state: :warming}, _] = call(node, ClusterHost, :members, [])
  end
end
