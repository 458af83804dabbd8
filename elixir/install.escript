#!/usr/bin/env escript
%% Installs the program for this platform in APPLICATION/priv, from where a release copies it. Mix and rebar3 run this script
%% when they compile the package:
%%
%%     escript install.escript APPLICATION
%%
%% The package comes in three forms:
%%
%% - From Hex, it downloads the program. `downloads.config` has the version, the address and the checksums.
%% - From `make elixir`, it already contains its program, which is only checked.
%% - As a git dependency, it's a directory of the repository, and builds the program with Cargo.
%%
%% `docs/reference/elixir.md` of cluster-host describes the variables.
-mode(compile).

-define(CONNECT_MS_MAX, 30000).
%% Enough for 10 MB at 20 kB/s.
-define(DOWNLOAD_MS_MAX, 600000).
%% CA certificates of Debian and Alpine, of Fedora, and of macOS. OTP 25 and newer find them without this list.
-define(CA_FILES,  ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"]).
-define(PLATFORMS, ["aarch64-linux", "aarch64-macos", "x86_64-linux", "x86_64-macos"]).
%% The program's crate, in the repository.
-define(CRATE, "../cluster-host").

-type source() :: {downloads, map()} | repository.


main([Application]) ->
    %% The error of a download already contains the alert of TLS.
    logger:set_primary_config(level, error),
    Priv = filename:absname(filename:join(Application, "priv")),
    ok = file:set_cwd(filename:dirname(escript:script_name())),
    try
        case source() of
            included -> check_included("priv/cluster-host");
            Source -> install(Priv, Source)
        end
    catch
        throw:{failed, Text} ->
            io:format(standard_error, "cluster_host: ~ts~n", [Text]),
            halt(1)
    end.


-spec source() -> source() | included.
source() ->
    IsIncluded = filelib:is_regular("priv/cluster-host"),
    case file:consult("downloads.config") of
        {ok, [Downloads]} -> {downloads, Downloads};
        {error, enoent} when IsIncluded -> included;
        {error, enoent} -> repository
    end.


-spec install(file:filename(), source()) -> ok.
install(Priv, Source) ->
    Supported = platforms(Source),
    Platforms = lists:join(", ", Supported),
    {Origin, Platform} = target(),
    IsSupported = lists:member(Platform, Supported),
    case variable(["CLUSTER_HOST_PROGRAM"], unset) of
        Path when Path =/= unset ->
            Program = read("CLUSTER_HOST_PROGRAM", Path),
            check_platform(Program, "CLUSTER_HOST_PROGRAM", "set it to a cluster-host for that platform"),
            replace(Priv, [{"cluster-host", Program}]);
        unset when IsSupported ->
            case Source of
                {downloads, Downloads} -> install_archives(Priv, archives(Platform), Downloads);
                repository -> replace(Priv, [{"cluster-host", build(Priv, Origin, Platform)}])
            end;
        unset when Platform =:= "none" ->
            replace(Priv, []);
        unset when Origin =:= this_machine ->
            Warning = "warning: cluster_host has no program for ~ts, only for ~ts; a node with a name will not start~n",
            io:format(standard_error, Warning, [Platform, Platforms]),
            replace(Priv, []);
        unset when Origin =:= "CLUSTER_HOST_PLATFORM" ->
            fail("CLUSTER_HOST_PLATFORM: there is no program for \"~ts\"; use ~ts or none", [Platform, Platforms]);
        unset ->
            Fix = "set CLUSTER_HOST_PROGRAM to your own build, "
                  "or CLUSTER_HOST_PLATFORM=none if the target has cluster-host on its PATH",
            fail("~s: there is no program for \"~ts\", only for ~ts; ~s", [Origin, Platform, Platforms, Fix])
    end.


-spec platforms(source()) -> [string()].
platforms({downloads, #{sha256 := Checksums}}) ->
    lists:sort([ Name || Name <- maps:keys(Checksums), not lists:suffix("-dynamic", Name) ]);
platforms(repository) ->
    ?PLATFORMS.


check_included(Path) ->
    Fix = "replace " ++ filename:absname(Path) ++ " with a cluster-host for that platform",
    check_platform(read_file(Path, "check its permissions"), "the program in this package", Fix).


%% Refuses a program that is known not to run on the platform that the build asks for.
check_platform(Program, Description, Fix) ->
    {Origin, Platform} = target(),
    Actual = program_platform(Program),
    IsAsked = Origin =/= this_machine andalso Platform =/= "none",
    case IsAsked andalso Actual =/= unknown andalso Actual =/= Platform of
        true -> fail("~s is for ~s, but the build is for ~ts (~s); ~ts", [Description, Actual, Platform, Origin, Fix]);
        false -> ok
    end.


%% Reads the processor from an ELF header's `e_machine`, or from a Mach-O header's `cputype`. Linux has the OS ABI 0 or 3.
program_platform(<<16#7F, "ELF", _:3/binary, Abi, _/binary>>) when Abi =/= 0, Abi =/= 3 -> unknown;
program_platform(<<16#7F, "ELF", _:14/binary, 62:16/little, _/binary>>) -> "x86_64-linux";
program_platform(<<16#7F, "ELF", _:14/binary, 183:16/little, _/binary>>) -> "aarch64-linux";
program_platform(<<16#FEEDFACF:32/little, 16#01000007:32/little, _/binary>>) -> "x86_64-macos";
program_platform(<<16#FEEDFACF:32/little, 16#0100000C:32/little, _/binary>>) -> "aarch64-macos";
program_platform(_) -> unknown.


%% Returns the suffix of each archive that a platform needs, with its directory in `priv`.
%%
%% Linux has a static program that runs everywhere, and a dynamic one that can load plugin files. We can't choose between
%% them yet: a dependency is compiled only once, often before the project has its plugins. `cluster_host_config` chooses
%% when the application starts.
archives(Platform) ->
    case lists:suffix("-linux", Platform) of
        true -> [{Platform, ""}, {Platform ++ "-dynamic", "dynamic/"}];
        false -> [{Platform, ""}]
    end.


%% Returns what has chosen the platform of the build, and that platform. Nerves and other cross builds set TARGET_ARCH and
%% TARGET_OS. They also set TARGET_ABI, which only matters to Cargo, because the downloads for Linux are static by default.
target() ->
    {Processor, System} = this_machine(),
    Platform = platform(variable(["TARGET_ARCH"], Processor), variable(["TARGET_OS"], System)),
    case {variable(["CLUSTER_HOST_PLATFORM"], unset), variable(["TARGET_ARCH", "TARGET_OS"], unset)} of
        {unset, unset} -> {this_machine, Platform};
        {unset, _} -> {"TARGET_ARCH and TARGET_OS", Platform};
        {Chosen, _} -> {"CLUSTER_HOST_PLATFORM", Chosen}
    end.


-spec this_machine() -> {Processor :: string(), System :: string()}.
this_machine() ->
    [Processor | _] = string:split(erlang:system_info(system_architecture), "-"),
    {_, System} = os:type(),
    {Processor, atom_to_list(System)}.


platform(Processor, "darwin") -> platform(Processor, "macos");
platform(Processor, "nt") -> platform(Processor, "windows");
platform("arm", "macos") -> platform("aarch64", "macos");
platform("arm64", System) -> platform("aarch64", System);
platform("amd64", System) -> platform("x86_64", System);
platform(Processor, System) -> Processor ++ "-" ++ System.


%% Builds the program with Cargo, and returns its content.
-spec build(file:filename(), this_machine | string(), string()) -> binary().
build(Priv, Origin, Platform) ->
    check_native(Origin, Platform),
    check_libc(Platform, variable(["TARGET_ABI"], unset)),
    check_sources(),
    Cargo = cargo(),
    io:format(standard_error, "cluster_host: building cluster-host, which takes several minutes the first time~n", []),

    %% Unlike `cargo build`, this puts the program in a known place, whichever target directory Cargo is set to use.
    %% The caller then replaces that directory.
    Profile = "--profile=" ++ variable(["CLUSTER_HOST_PROFILE"], "release"),
    Arguments = ["install", "--locked", "--force", "--no-track", Profile, "--path", ?CRATE, "--root", Priv],
    %% Cargo would otherwise tell the user to add that place to the PATH.
    Path = {"PATH", os:getenv("PATH") ++ ":" ++ filename:join(Priv, "bin")},
    %% These name the descriptors of make's jobserver, which a port's program doesn't inherit.
    NoJobserver = [ {Name, false} || Name <- ["CARGO_MAKEFLAGS", "MAKEFLAGS", "MFLAGS"] ],

    %% Cargo's progress and errors go to standard error, which it shares with us. `nouse_stdio` would give it two more
    %% descriptors, and the port would stay open for as long as a server that inherits them, such as sccache's.
    Options = [{args, Arguments}, {env, [Path | NoJobserver]}, binary, exit_status],
    case exit_status(open_port({spawn_executable, Cargo}, Options)) of
        0 -> read_file(filename:join(Priv, "bin/cluster-host"), "compile the package again");
        Status -> cannot_build("Cargo exited with status ~b", [Status], "fix the error above")
    end.


%% Passes on the output of a port's program until it exits.
-spec exit_status(port()) -> non_neg_integer().
exit_status(Port) ->
    receive
        {Port, {data, Output}} ->
            _ = file:write(standard_io, Output),
            exit_status(Port);
        {Port, {exit_status, Status}} ->
            Status
    end.


-spec check_native(this_machine | string(), string()) -> ok.
check_native(Origin, Platform) ->
    {Processor, System} = this_machine(),
    case platform(Processor, System) of
        Platform ->
            ok;
        Native ->
            Format = "the build is for ~s (~s), but this machine is ~s",
            cannot_build(Format, [Platform, Origin, Native], "build on such a machine")
    end.


%% Cargo links the program with this machine's C library. An ABI starts with the name of its own, as `gnueabihf` does.
-spec check_libc(string(), string() | unset) -> ok.
check_libc(_, unset) ->
    ok;
check_libc(Platform, Abi) ->
    Native =
        case string:find(erlang:system_info(system_architecture), "musl") of
            nomatch -> "gnu";
            _ -> "musl"
        end,
    case lists:suffix("-linux", Platform) andalso not lists:prefix(Native, Abi) of
        true ->
            Format = "the build is for the C library ~ts (TARGET_ABI), but this machine has ~s",
            cannot_build(Format, [Abi, Native], "build on such a machine");
        false ->
            ok
    end.


-spec check_sources() -> ok.
check_sources() ->
    Fix = "depend on the git repository with `subdir: \"elixir\"` instead of `sparse`",
    case filelib:is_regular(filename:join(?CRATE, "Cargo.toml")) of
        true -> ok;
        false -> cannot_build("this copy of the package lacks the Rust sources", [], Fix)
    end.


-spec cargo() -> file:filename().
cargo() ->
    case os:find_executable("cargo") of
        false -> cannot_build("cargo is not on the PATH", [], "install Rust from https://rustup.rs");
        Path -> Path
    end.


-spec cannot_build(io:format(), list(), string()) -> no_return().
cannot_build(Format, Arguments, Fix) ->
    Otherwise = "set CLUSTER_HOST_PROGRAM to the absolute path of a cluster-host with the strategies built in",
    fail("cannot build cluster-host: ~ts; ~s, or ~s", [io_lib:format(Format, Arguments), Fix, Otherwise]).


install_archives(Priv, Archives, #{sha256 := Checksums} = Downloads) ->
    Wanted = iolist_to_binary([ [maps:get(Suffix, Checksums), $\n] || {Suffix, _} <- Archives ]),
    case file:read_file(filename:join(Priv, "archive.sha256")) of
        {ok, Wanted} ->
            ok;
        _ ->
            Files = lists:append([ unpack(Suffix, Directory, Downloads) || {Suffix, Directory} <- Archives ]),
            %% The checksums are written last, so that an interrupted installation is repeated.
            replace(Priv, Files ++ [{"archive.sha256", Wanted}])
    end.


%% Returns the path in `priv` and the content of each file in an archive.
unpack(Suffix, Directory, #{version := Version, repository := Repository, sha256 := Checksums}) ->
    Name = "cluster-host-bundle-" ++ Version ++ "-" ++ Suffix,
    Checksum = list_to_binary(maps:get(Suffix, Checksums)),
    Mirror = variable(["CLUSTER_HOST_MIRROR"], Repository ++ "/releases/download/v" ++ Version),
    Archive = archive(string:trim(Mirror, trailing, "/"), Name ++ ".tar.gz", Checksum),
    {ok, Entries} = erl_tar:extract({binary, Archive}, [compressed, memory]),
    [ {Directory ++ string:prefix(Path, Name ++ "/"), Content} || {Path, Content} <- Entries ].


%% Returns the verified content of an archive.
archive(Mirror, File, Checksum) ->
    Cache = cache(File),
    Cached = [ Content || Content <- read_existing(Cache), sha256(Content) =:= Checksum ],
    Source = Mirror ++ "/" ++ File,
    case {Cached, re:run(Source, "^https?://")} of
        {[Archive], _} ->
            Archive;
        {[], nomatch} ->
            verified(read("CLUSTER_HOST_MIRROR", Source), Source, Checksum);
        {[], _} ->
            Archive = verified(download(Source), Source, Checksum),
            %% A build also works if the cache is read-only.
            lists:foreach(fun(Path) -> write(Path, Archive) end, Cache),
            Archive
    end.


%% Returns the contents of those files that can be read.
read_existing(Paths) ->
    [ Content || {ok, Content} <- lists:map(fun file:read_file/1, Paths) ].


%% Returns a list with the path of a file in the cache. The list is empty for a user without a home directory.
%% By default, the cache is `~/.cache/cluster_host`, or `~/Library/Caches/cluster_host` on macOS.
cache(File) ->
    try
        [filename:join(filename:basedir(user_cache, "cluster_host"), File)]
    catch
        error:_ -> []
    end.


verified(Archive, Source, Expected) ->
    case sha256(Archive) of
        Expected ->
            Archive;
        Actual ->
            Format = "cannot use ~ts: the SHA-256 is ~s instead of ~s; "
                     "set CLUSTER_HOST_MIRROR to a place with the original file",
            fail(Format, [without_password(Source), Actual, Expected])
    end.


sha256(Content) ->
    start(crypto),
    string:lowercase(binary:encode_hex(crypto:hash(sha256, Content))).


download(Url) ->
    lists:foreach(fun start/1, [ssl, inets]),
    io:format(standard_error, "cluster_host: downloading ~ts~n", [without_password(Url)]),
    Options = [{connect_timeout, ?CONNECT_MS_MAX}, {timeout, ?DOWNLOAD_MS_MAX}, {ssl, tls_options()} | use_proxy(Url)],
    case httpc:request(get, {Url, []}, Options, [{body_format, binary}]) of
        {ok, {{_, 200, _}, _, Body}} ->
            Body;
        Failure ->
            Fix = "check HTTPS_PROXY and SSL_CERT_FILE, "
                  "or set CLUSTER_HOST_MIRROR to a URL or a directory with this file",
            fail("cannot download ~ts: ~ts; ~ts", [without_password(Url), reason(Failure), Fix])
    end.


reason({ok, {{_, Status, _}, _, _}}) -> io_lib:format("the HTTP status is ~b", [Status]);
reason({error, {failed_connect, [_, {_, _, Reason} | _]}}) -> reason({error, Reason});
reason({error, {tls_alert, {Alert, _}}}) -> io_lib:format("TLS failed with ~s", [Alert]);
reason({error, Reason}) -> io_lib:format("~0tP", [Reason, 12]).


tls_options() ->
    %% Without this function, a certificate for `*.example.com` matches no host.
    Wildcards = [{match_fun, public_key:pkix_verify_hostname_match_fun(https)}],
    [{verify, verify_peer}, {cacerts, ca_certificates()}, {depth, 10}, {customize_hostname_check, Wildcards}].


ca_certificates() ->
    Decode = fun(Pem) -> [ Der || {'Certificate', Der, _} <- public_key:pem_decode(Pem) ] end,
    case variable(["HEX_CACERTS_PATH", "SSL_CERT_FILE"], unset) of
        unset ->
            try
                public_key:cacerts_get()
            catch
                error:_ -> lists:flatmap(Decode, read_existing(?CA_FILES))
            end;
        Path ->
            Decode(read("HEX_CACERTS_PATH or SSL_CERT_FILE", Path))
    end.


%% Configures the proxy for the scheme of a URL, and returns the options of the request.
use_proxy(Url) ->
    Name = hd(string:split(Url, ":")) ++ "_proxy",
    case variable([Name, string:uppercase(Name)], unset) of
        unset ->
            [];
        Value ->
            ProxyUrl =
                case string:find(Value, "://") of
                    nomatch -> "http://" ++ Value;
                    _ -> Value
                end,
            case uri_string:parse(ProxyUrl) of
                #{scheme := "http", host := [_ | _] = Host} = Proxy ->
                    ok = httpc:set_options([{proxy, {{Host, maps:get(port, Proxy, 80)}, direct_hosts()}}]),
                    case string:split(maps:get(userinfo, Proxy, ""), ":") of
                        [User, Password] -> [{proxy_auth, {percent_decode(User), percent_decode(Password)}}];
                        _ -> []
                    end;
                _ ->
                    fail("~s: is not a valid proxy; use the form http://HOST:PORT", [string:uppercase(Name)])
            end
    end.


%% Each name of NO_PROXY includes its subdomains, for which httpc needs the form `*.NAME`.
direct_hosts() ->
    Entries = string:lexemes(variable(["no_proxy", "NO_PROXY"], ""), ", "),
    Names = [ string:trim(Entry, leading, "*.") || Entry <- Entries ],
    [ Prefix ++ Name || Name <- Names, Name =/= "", Prefix <- ["", "*."] ].


percent_decode(Text) ->
    #{path := Decoded} = uri_string:percent_decode(#{path => Text}),
    Decoded.


without_password(Url) ->
    re:replace(Url, "://[^/]*@", "://", [unicode, {return, list}]).


start(Application) ->
    case application:ensure_all_started(Application) of
        {ok, _} ->
            ok;
        {error, _} ->
            Format = "cannot install the program: OTP lacks the application ~s; install erlang-~s",
            fail(Format, [Application, Application])
    end.


%% Old files are removed and not overwritten, because the program may be running.
replace(Priv, Files) ->
    _ = file:del_dir_r(Priv),
    check_written(Priv, filelib:ensure_dir(filename:join([Priv, "plugins", "any"]))),
    lists:foreach(fun({Name, Content}) -> install_file(Priv, Name, Content) end, Files).


install_file(Priv, Name, Content) ->
    Path = filename:join(Priv, Name),
    Mode =
        case filename:basename(Name) of
            "cluster-host" -> 8#755;
            _ -> 8#644
        end,
    check_written(Priv, write(Path, Content)),
    check_written(Priv, file:change_mode(Path, Mode)).


check_written(_, ok) ->
    ok;
check_written(Priv, {error, Reason}) ->
    fail("cannot write to ~ts: ~ts; check its permissions and the free space", [Priv, file:format_error(Reason)]).


write(Path, Content) ->
    case filelib:ensure_dir(Path) of
        ok -> file:write_file(Path, Content);
        Error -> Error
    end.


%% This script runs in the directory of the package, where a relative path would not mean what its author expects.
read(Variable, Path) ->
    case filename:pathtype(Path) of
        absolute -> read_file(Path, "correct " ++ Variable);
        _ -> fail("~s: ~ts is a relative path; use an absolute path", [Variable, Path])
    end.


-spec read_file(file:filename(), string()) -> binary().
read_file(Path, Fix) ->
    case file:read_file(Path) of
        {ok, Content} -> Content;
        {error, Reason} -> fail("cannot read ~ts: ~ts; ~s", [Path, file:format_error(Reason), Fix])
    end.


%% Returns the value of the first variable that is not empty.
variable([], Default) ->
    Default;
variable([Name | Rest], Default) ->
    case os:getenv(Name, "") of
        "" -> variable(Rest, Default);
        Value -> Value
    end.


fail(Format, Arguments) ->
    throw({failed, io_lib:format(Format, Arguments)}).
