defmodule GitDependencyTest do
  @moduledoc "The package as a git dependency, with the lines from the guides in `GUIDE_SOURCE`."
  use ExUnit.Case

  @version to_string(Application.spec(:cluster_host, :vsn))
  @variables ~w(MIX_ENV TARGET_ARCH TARGET_OS TARGET_ABI CARGO_TARGET_DIR GIT_DIR GIT_INDEX_FILE GIT_WORK_TREE)
  @fix "or set CLUSTER_HOST_PROGRAM to the absolute path"

  # The daemon takes minutes to build, so the repository has a tiny crate in its place, which prints its profile.
  setup do
    root = Path.join(System.tmp_dir!(), "git-#{System.unique_integer([:positive])}")
    on_exit(fn -> File.rm_rf!(root) end)
    File.mkdir_p!("#{root}/repository/elixir")

    for name <- ~w(lib src install.escript mix.exs rebar.config),
        do: File.cp_r!(name, "#{root}/repository/elixir/#{name}")

    File.cp!("#{System.fetch_env!("GUIDE_SOURCE")}/rebar.config", "#{root}/repository/rebar.config")
    write("#{root}/repository/Cargo.toml", ~s([workspace]\nmembers = ["cluster-host"]\n))

    write(
      "#{root}/repository/cluster-host/Cargo.toml",
      ~s([package]\nname = "cluster-host"\nversion = "0.0.0"\n)
    )

    write("#{root}/repository/cluster-host/src/main.rs", """
    fn main() { print!("{}", if cfg!(debug_assertions) { "dev" } else { "release" }) }
    """)

    assert {_, 0} =
             shell(root, "repository", """
             cargo generate-lockfile --offline
             git init; git checkout -b main; git add .
             git -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -m all
             """)

    %{root: root}
  end

  test "mix release builds the program with Cargo", %{root: root} do
    write_project(root, dependency(root, "elixir.md", ~r/\{:cluster_host, git: .*?\}/))
    assert {_, 0} = shell(root, "shop", "mix deps.get; mix release")
    assert output("#{root}/shop/_build/dev/rel/shop/lib/cluster_host-#{@version}") == "release"
  end

  @tag :rebar3
  test "rebar3 release builds the program with Cargo", %{root: root} do
    write("#{root}/shop/rebar.config", """
    #{dependency(root, "erlang.md", ~r/\{deps, .*\{git, .*/)}
    {relx, [{release, {shop, "1"}, [cluster_host]}, {dev_mode, false}, {include_erts, false}]}.
    """)

    assert {_, 0} = shell(root, "shop", "rebar3 release")
    application = "#{root}/shop/_build/default/rel/shop/lib/cluster_host-#{@version}"
    assert output(application) == "release"
    assert File.exists?("#{application}/ebin/cluster_host.beam")
  end

  test "the variables choose the profile and the target directory, and replace a program", %{root: root} do
    target = "#{root}/it's a $target"

    assert {_, 0} =
             install(root, CLUSTER_HOST_PROFILE: "dev", CARGO_TARGET_DIR: target, TARGET_ABI: own_abi())

    assert output("#{root}/app") == "dev"
    assert File.exists?("#{target}/debug/cluster-host")

    assert install(root, CLUSTER_HOST_PROGRAM: own_program(root)) == {"", 0}
    assert output("#{root}/app") == "own"

    assert install(root, CLUSTER_HOST_PLATFORM: "none") == {"", 0}
    refute File.exists?("#{root}/app/priv/cluster-host")
  end

  test "a build that can't get a program fails with the fix", %{root: root} do
    without_cargo =
      System.fetch_env!("PATH") |> String.split(":") |> Enum.reject(&File.exists?("#{&1}/cargo"))

    # A system's Cargo can share its directory with the tools that start Erlang.
    File.mkdir!("#{root}/bin")

    for tool <- ~w(basename dirname sed),
        do: File.ln_s!(System.find_executable(tool), "#{root}/bin/#{tool}")

    [other_abi] = ~w(gnu musl) -- [own_abi()]

    for {env, text} <- [
          {[PATH: Enum.join(["#{root}/bin" | without_cargo], ":")], "cargo is not on the PATH; install Rust"},
          {[CLUSTER_HOST_PLATFORM: "aarch64-macos"],
           "the build is for aarch64-macos (CLUSTER_HOST_PLATFORM)"},
          {[TARGET_ABI: other_abi], "the build is for the C library #{other_abi} (TARGET_ABI)"},
          {[CLUSTER_HOST_PROFILE: "missing"], "Cargo exited with status 101; fix the error above"}
        ] do
      assert {output, 1} = install(root, env)
      assert output =~ text and output =~ @fix
    end

    refute File.exists?("#{root}/app/priv/cluster-host")
  end

  # The wrapper starts a server as sccache does, which detaches from the standard streams only.
  test "the build ends with Cargo, and doesn't use a jobserver that it can't reach", %{root: root} do
    write("#{root}/wrapper", """
    #!/bin/sh
    if [ ! -e '#{root}/server' ]; then
      sleep 3600 < /dev/null > /dev/null 2>&1 &
      echo $! > '#{root}/server'
    fi
    echo "$MAKEFLAGS" >> '#{root}/flags'
    exec "$@"
    """)

    File.chmod!("#{root}/wrapper", 0o755)
    env = [RUSTC_WRAPPER: "#{root}/wrapper", MAKEFLAGS: "-j8 --jobserver-auth=3,4"]
    assert {output, 0} = install(root, env)
    assert {_, 0} = System.cmd("kill", [String.trim(File.read!("#{root}/server"))])

    assert output =~ "Compiling cluster-host"
    refute File.read!("#{root}/flags") =~ "--jobserver-auth=3,4"
  end

  test "a sparse checkout fails with the fix, unless it's given a program", %{root: root} do
    write_project(root, ~s({:cluster_host, git: "file://#{root}/repository", sparse: "elixir"}))
    assert {output, 1} = shell(root, "shop", "mix deps.get; mix release")
    assert output =~ ~s(with `subdir: "elixir"` instead of `sparse`, #{@fix})

    assert {_, 0} = shell(root, "shop", "mix release", CLUSTER_HOST_PROGRAM: own_program(root))
    assert output("#{root}/shop/_build/dev/rel/shop/lib/cluster_host-#{@version}") == "own"
  end

  defp write_project(root, dependency) do
    write("#{root}/shop/mix.exs", """
    defmodule Shop.MixProject do
      use Mix.Project
      def project, do: [app: :shop, version: "1.0.0", deps: [#{dependency}], releases: [shop: [include_erts: false]]]
    end
    """)
  end

  # Returns a guide's dependency, with the test's repository in place of ours.
  defp dependency(root, guide, pattern) do
    source = System.fetch_env!("GUIDE_SOURCE")
    [_, ours] = Regex.run(~r/^repository = "(.*)"/m, File.read!("#{source}/Cargo.toml"))
    [line] = Regex.run(pattern, File.read!("#{source}/docs/guides/#{guide}"))
    assert line =~ ours
    String.replace(line, ours, "file://#{root}/repository")
  end

  defp own_abi do
    {version, 0} = System.cmd("cargo", ["-vV"])
    hd(Regex.run(~r/^host: .*-linux-(gnu|musl)/m, version, capture: :all_but_first))
  end

  defp own_program(root) do
    File.write!("#{root}/own", "#!/bin/sh\nprintf own\n")
    "#{root}/own"
  end

  defp output(application) do
    assert {output, 0} = System.cmd("#{application}/priv/cluster-host", [])
    output
  end

  defp install(root, env) do
    escript = Path.join(:code.root_dir(), "bin/escript")
    run(root, "repository/elixir", [escript, "install.escript", "#{root}/app"], env)
  end

  defp shell(root, directory, script, env \\ []), do: run(root, directory, ["sh", "-ec", script], env)

  defp run(root, directory, [program | arguments], env) do
    env = for {name, value} <- env, into: Map.new(@variables, &{&1, nil}), do: {"#{name}", value}
    System.cmd(program, arguments, cd: Path.join(root, directory), env: env, stderr_to_stdout: true)
  end

  defp write(path, content) do
    File.mkdir_p!(Path.dirname(path))
    File.write!(path, content)
  end
end
