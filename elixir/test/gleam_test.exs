defmodule GleamTest do
  @moduledoc "The recipe in `docs/guides/erlang.md` of the repository in `GUIDE_SOURCE`."
  use ExUnit.Case
  import TestNode

  @moduletag :real

  test "an application of Gleam is connected when its main function starts" do
    directory = Path.join(System.tmp_dir!(), "cluster_host-gleam-#{System.pid()}")
    on_exit(fn -> File.rm_rf!(directory) end)
    shop = Path.join(directory, "shop")
    File.mkdir_p!(Path.join(shop, "src"))
    File.ln_s!(File.cwd!(), Path.join(directory, "cluster_host"))

    page = File.read!(Path.join(System.fetch_env!("GUIDE_SOURCE"), "docs/guides/erlang.md"))
    [recipe] = Regex.run(~r/^## Gleam\n.*?^## /ms, page)

    # The first line of each figure is a comment with the name of its file.
    for [_, content, name] <- Regex.scan(~r/^```text figure\n(\S+ (\S+)\n.*?)^```/ms, recipe),
        do: File.write!(Path.join(shop, name), content)

    [_, commands] = Regex.run(~r/^```sh .*?\n(.*?)^```/ms, recipe)
    other = start("other")
    call(other, :erlang, :set_cookie, [:"a-long-random-cookie"])
    {output, status} = System.cmd("sh", ["-ec", commands], cd: shop, stderr_to_stdout: true)
    assert status == 0, output
    # One line of `gleam run`, and one of the shipment.
    assert length(String.split(output, "#{other.name}")) >= 3, output
  end
end
