defmodule ClusterHost.MixProject do
  use Mix.Project

  # rebar3 reads the same file.
  {:ok, [{:application, :cluster_host, properties}]} = :file.consult("src/cluster_host.app.src")
  @properties properties

  def project do
    [
      app: :cluster_host,
      version: to_string(@properties[:vsn]),
      description: to_string(@properties[:description]),
      elixir: "~> 1.13",
      package: [
        files: ~w(lib priv src mix.exs rebar.config gleam.toml README.md LICENSE),
        licenses: ["MIT"],
        links: %{}
      ]
    ]
  end

  def application, do: Keyword.take(@properties, [:mod, :registered, :env])
end
