defmodule Mix.Tasks.Compile.ClusterHost do
  @moduledoc false
  use Mix.Task.Compiler

  @platform_variables ~w(CLUSTER_HOST_PLATFORM TARGET_ARCH TARGET_OS)

  # A package that contains its program has nothing to do, unless the build names a platform.
  @impl true
  def run(_arguments) do
    if File.exists?("priv/cluster-host") and not Enum.any?(@platform_variables, &System.get_env/1),
      do: {:noop, []},
      else: install()
  end

  # rebar3 runs the same script.
  defp install do
    escript = System.find_executable(Path.join(:code.root_dir(), "bin/escript"))

    case System.cmd(escript, ["install.escript", Mix.Project.app_path()]) do
      {_, 0} -> {:noop, []}
      {output, _} -> Mix.raise(output <> "cannot install the program cluster-host; see the message above")
    end
  end
end

defmodule ClusterHost.MixProject do
  use Mix.Project

  # rebar3 reads the same file.
  {:ok, [{:application, :cluster_host, properties}]} = :file.consult("src/cluster_host.app.src")
  @properties properties

  # `scripts/elixir-package.sh` copies these pages.
  @guides ~w(elixir from-libcluster dead-machines erlang reference)

  def project do
    [
      app: :cluster_host,
      version: to_string(@properties[:vsn]),
      description: to_string(@properties[:description]),
      elixir: "~> 1.13",
      compilers: [:cluster_host | Mix.compilers()]
    ] ++ hex(:file.consult("downloads.config"))
  end

  def application, do: Keyword.take(@properties, [:mod, :registered, :env])

  # Only the package for Hex has this file.
  defp hex({:error, :enoent}), do: []

  defp hex({:ok, [%{repository: repository}]}) do
    [
      # Even with `only: :docs`, Mix would need Hex to load this project.
      deps: if(Mix.env() == :docs, do: [{:ex_doc, "~> 0.40", only: :docs, runtime: false}], else: []),
      name: "ClusterHost",
      source_url: to_string(repository),
      docs: [
        main: "readme",
        extras: ["README.md" | Enum.map(@guides, &"guides/#{&1}.md")],
        filter_modules: ~r/^Elixir\.ClusterHost/,
        source_url_pattern: "#{repository}/blob/v#{@properties[:vsn]}/elixir/%{path}#L%{line}"
      ],
      package: [
        files: ~w(lib src downloads.config install.escript mix.exs rebar.config README.md LICENSE),
        # With "gleam" in this list, Gleam would compile the package without running `install.escript`.
        build_tools: ["mix", "rebar3"],
        licenses: ["MIT"],
        links: %{"Source" => to_string(repository)}
      ]
    ]
  end
end
