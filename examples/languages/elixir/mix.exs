defmodule Shop.MixProject do
  use Mix.Project

  def project do
    [
      app: :shop,
      version: "1.0.0",
      deps: [{:cluster_host, git: "https://example.org/libcluster-rs", subdir: "elixir"}]
    ]
  end

  def application, do: [mod: {Shop, []}, extra_applications: [:logger, :inets, :ssl]]
end
