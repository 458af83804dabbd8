defmodule JsonTest do
  use ExUnit.Case, async: true

  test "decodes what it encodes" do
    text = "\"quotes\", \\, \n, \t, \0, é, 🦀"
    value = %{text => [nil, true, false, -17, 0, 1_797_834_565_932, %{}, [], %{"a" => [text]}]}

    assert value |> :cluster_host_json.encode() |> IO.iodata_to_binary() |> :cluster_host_json.decode() ==
             value
  end

  test "decodes each form of a number" do
    assert :cluster_host_json.decode("[7,-0.5,1e3,2.5E-2,-1e+2]") === [7, -0.5, 1000.0, 0.025, -100.0]
  end

  test "decodes each escape of JSON" do
    assert :cluster_host_json.decode(~S("\"\\\/\b\f\n\r\tA\u001f")) == "\"\\/\b\f\n\r\tA\x1F"
  end
end
