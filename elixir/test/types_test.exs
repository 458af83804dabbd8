defmodule TypesTest do
  @moduledoc "Dialyzer can't see what the daemon sends, so this compares the types with real members and events."
  use ExUnit.Case, async: true
  import TestNode

  test "the types name every key of members and events" do
    b = start("b")
    a = start_clustered("a", topologies: [shop: [strategy: "epmd", config: [hosts: [b.name]]]])
    wait_until(fn -> member(a, b)[:state] == :up end)

    code = """
    ClusterHost.subscribe()
    :ok = ClusterHost.set_attributes(role: :api)
    :rpc.cast(other, :erlang, :halt, [])

    for type <- [:node_updated, :node_down, :connect_failed] do
      receive do: ({:cluster_host, %{type: ^type} = event} -> event)
    end
    """

    {events, _} = call(a, Code, :eval_string, [code, [other: b.name]])

    for module <- [ClusterHost, :cluster_host], event <- events do
      assert_keys(event, module, :event)
      assert_keys(event.member, module, :member)
      for topology <- event.member.topologies, do: assert_keys(topology, module, :member_topology)
    end
  end

  defp assert_keys(map, module, name) do
    {:ok, types} = Code.Typespec.fetch_types(module)
    [fields] = for {:type, {^name, {:type, _, :map, fields}, []}} <- types, do: fields
    keys = for {:type, _, kind, [{:atom, _, key}, _]} <- fields, do: {kind, key}

    assert Map.keys(map) -- Keyword.values(keys) == []
    assert Keyword.get_values(keys, :map_field_exact) -- Map.keys(map) == []
  end
end
