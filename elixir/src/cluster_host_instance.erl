%% The supervisor of one `ClusterHost`. It always runs the server `cluster_host`. Depending on the options, it also
%% runs the list of ready nodes, and libcluster's supervisor with a source for each of its topologies.
-module(cluster_host_instance).
-behaviour(supervisor).

-export([start_link/1, server/1, started/1]).
-export([init/1, start_server/1, start_libcluster/1]).

-include_lib("kernel/include/logger.hrl").

%% The process that it spawns hands over its result by exiting.
-dialyzer({no_return, check/1}).

%% Time limit for the check of the configuration, which takes milliseconds.
-define(CHECK_MS_MAX, 30000).
%% The first server is registered as `cluster_host`, and each further one with this prefix and a number.
-define(SERVER_PREFIX, "cluster_host_server_").
-define(PLATFORM_HELP,
        "; the package has programs for Linux and macOS on x86_64 and aarch64: "
        "build the release on the platform where it runs, or with CLUSTER_HOST_PLATFORM, or set the option `program`").


%% Checks the options, and returns once the first connection attempts are over and `global` has synchronized.
-spec start_link(term()) -> {ok, pid()} | {error, {invalid_configuration | no_program, binary()} | term()}.
start_link(Argument) ->
    try checked_options(cluster_host_secret:reveal(Argument)) of
        #{start_timeout := Timeout} = Options ->
            Deadline = erlang:monotonic_time(millisecond) + Timeout,
            cluster_host_start:as_newcomer(Options, fun() -> start_and_await(Options, Deadline) end)
    catch
        throw:{invalid, Text} -> {error, {invalid_configuration, unicode:characters_to_binary(Text)}};
        throw:{no_program, Text} -> {error, {no_program, unicode:characters_to_binary(Text)}}
    end.


start_and_await(Options, Deadline) ->
    case start_supervisor(maps:get(name, Options, nil), cluster_host_secret:hide(Options)) of
        {ok, Instance} ->
            cluster_host_start:await(Instance, Options, Deadline),
            {ok, Instance};
        Failure ->
            Failure
    end.


start_supervisor(Name, Hidden) when Name =:= nil; Name =:= cluster_host -> supervisor:start_link(?MODULE, Hidden);
start_supervisor(Name, Hidden) when is_atom(Name) -> supervisor:start_link({local, Name}, ?MODULE, Hidden);
start_supervisor(Name, Hidden) -> supervisor:start_link(Name, ?MODULE, Hidden).


%% Returns the server of an instance. `cluster_host` stands for the first instance, or for the next one if that has stopped.
-spec server(supervisor:sup_ref()) -> pid() | atom().
server(cluster_host) ->
    case whereis(cluster_host) of
        undefined -> next_server();
        Pid -> Pid
    end;
server(Instance) ->
    {cluster_host, Pid, _, _} = lists:keyfind(cluster_host, 1, supervisor:which_children(Instance)),
    Pid.


%% If there is none, the caller exits with `noproc`, as for any server that isn't running.
next_server() ->
    case lists:sort([ Name || Name <- registered(), lists:prefix(?SERVER_PREFIX, atom_to_list(Name)) ]) of
        [] -> cluster_host;
        [Name | _] -> Name
    end.


%% Ends the wait of `start_link`. Further calls have no effect.
-spec started(reference()) -> ok.
started(Starter) ->
    Starter ! {Starter, started},
    ok.


init(Hidden) ->
    #{start_timeout := Timeout} = Options = cluster_host_secret:reveal(Hidden),
    IsEndpoint = cluster_host_config:announces_readiness(Options) andalso not cluster_host_config:is_alone(Options),
    Readiness =
        case Options of
            #{readiness := true} -> [#{id => readiness, start => {cluster_host_readiness, start_link, [IsEndpoint]}}];
            #{} -> []
        end,
    Sources = [ source_spec(Source, Timeout) || Source <- cluster_host_config:sources(Options) ],
    Server = #{id => cluster_host, start => {?MODULE, start_server, [Hidden]}, modules => [cluster_host]},
    Libcluster =
        case cluster_host_config:delegated(Options) of
            [] -> [];
            _ -> [#{id => libcluster, start => {?MODULE, start_libcluster, [Hidden]}, type => supervisor}]
        end,

    %% The server starts after these children, so the node is marked as not ready before it connects to anyone, and
    %% cluster-host finds each source's list. A restarted source is empty, so its strategy has to start over too.
    Children = Readiness ++ Sources ++ [Server | Libcluster],
    {ok, {#{strategy => rest_for_one, intensity => 3, period => 5}, Children}}.


source_spec(#{name := Name} = Source, Timeout) ->
    #{id => {source, Name}, start => {cluster_host_source, start_link, [cluster_host_secret:hide(Source), Timeout]}}.


start_server(Hidden) ->
    #{start_timeout := Timeout} = Options = cluster_host_secret:reveal(Hidden),
    Starter = alias([reply]),
    Started = start_with_free_name(1, {Hidden, Starter}),
    case Started of
        {ok, Pid} ->
            introduce(Pid, Options),
            await_first_round(Pid, Starter, Timeout);
        _ ->
            ok
    end,

    unalias(Starter),
    receive {Starter, started} -> ok after 0 -> ok end,
    Started.


start_with_free_name(Number, Argument) ->
    case gen_server:start_link({local, server_name(Number)}, cluster_host, Argument, []) of
        {error, {already_started, _}} -> start_with_free_name(Number + 1, Argument);
        Started -> Started
    end.


server_name(1) -> cluster_host;
server_name(Number) -> list_to_atom(?SERVER_PREFIX ++ integer_to_list(Number)).


introduce(Server, Options) ->
    case Options of
        #{readiness := true} -> cluster_host_readiness:follow(Server);
        #{} -> ok
    end,
    lists:foreach(fun(Source) -> cluster_host_source:follow(Source, Server) end, cluster_host_config:sources(Options)).


%% `cluster_host_start` logs the warning if this uses up `start_timeout`.
await_first_round(Server, Starter, Timeout) ->
    Monitor = monitor(process, Server),
    receive
        {Starter, started} -> ok;
        {'DOWN', Monitor, _, _, _} -> ok
    after
        Timeout ->
            ok
    end,
    demonitor(Monitor, [flush]).


start_libcluster(Hidden) ->
    Options = cluster_host_secret:reveal(Hidden),
    Arguments = [cluster_host_config:delegated(Options), maps:get(restart_limits, Options, [])],
    Started = apply('Elixir.Cluster.Supervisor', start_link, [Arguments]),
    lists:foreach(fun cluster_host_source:end_init/1, cluster_host_config:sources(Options)),
    Started.


checked_options(Argument) ->
    Options = cluster_host_config:options(Argument),
    Errors = check(Options),
    Errors =:= [] orelse throw({invalid, lists:join($\n, Errors)}),
    cluster_host_config:check_functions_exist(Options),
    cluster_host_config:check_readiness(Options),
    Warnings = cluster_host_config:warnings(Options),
    lists:foreach(fun(Warning) -> ?LOG_WARNING("cluster-host: ~ts", [Warning]) end, Warnings),
    Options.


%% Returns the errors that cluster-host finds.
check(Options) ->
    Start = cluster_host_config:start_message(Options),
    Line = [cluster_host_json:encode(Start#{check => true, incarnation => 0}), $\n],
    {Program, Arguments} = cluster_host_config:program(Options),
    %% The end of a port must not end the caller, or leave messages in its mailbox.
    {Pid, Monitor} = spawn_monitor(fun() -> run_and_exit(Program, Arguments, Line) end),
    %% Outside a release, a module is loaded on its first call. The next steps need these, and we're waiting anyway.
    lists:foreach(fun code:ensure_loaded/1, [cluster_host_start, cluster_host_telemetry, cluster_host_census]),
    receive
        {'DOWN', Monitor, _, _, {ended, 0, Lines}} -> lists:flatmap(fun(Output) -> errors(Output, Options) end, Lines);
        {'DOWN', Monitor, _, _, {ended, Status, Lines}} ->
            Messages = lists:map(fun message/1, Lines),
            Logged = [ [": ", Text] || #{<<"level">> := <<"error">>, <<"text">> := Text} <- Messages ],
            %% An error of the program has its own fix.
            Details =
                case Logged of
                    [] -> platform_help(Program);
                    _ -> Logged
                end,
            no_program(Options, ["it ended with status ", integer_to_list(Status), Details]);
        {'DOWN', Monitor, _, _, {failed, Reason}} -> no_program(Options, [Reason, platform_help(Program)]);
        %% The program ended before it had read its input.
        {'DOWN', Monitor, _, _, _} -> no_program(Options, ["it ended immediately", platform_help(Program)])
    after
        ?CHECK_MS_MAX ->
            exit(Pid, kill),
            demonitor(Monitor, [flush]),
            []
    end.


-spec run_and_exit(file:filename_all(), [file:filename_all()], iodata()) -> no_return().
run_and_exit(Program, Arguments, Line) ->
    try open_port({spawn_executable, Program}, [{args, Arguments}, binary, exit_status]) of
        Port ->
            Port ! {self(), {command, Line}},
            exit(output(Port, []))
    catch
        error:Reason -> exit({failed, file:format_error(Reason)})
    end.


%% Returns the fix for a program that doesn't run on this machine.
platform_help(Program) ->
    case cluster_host_config:dynamic_program() of
        Program ->
            "; plugin files need glibc 2.28 or newer, which Alpine lacks; use a system such as Debian, or remove the "
            "plugin files; if this system has glibc, build the release on the platform where it runs";
        _ ->
            ?PLATFORM_HELP
    end.


%% A node with a name would stay alone unnoticed. Tests and development must also work on other platforms.
no_program(Options, Reason) ->
    {Program, _} = cluster_host_config:program(Options),
    case cluster_host_config:is_alone(Options) of
        true ->
            [];
        false ->
            Platform = erlang:system_info(system_architecture),
            throw({no_program, io_lib:format("cannot run ~ts on ~s: ~ts", [Program, Platform, Reason])})
    end.


output(Port, Output) ->
    receive
        {Port, {data, Data}} ->
            output(Port, [Output | Data]);
        {Port, {exit_status, Status}} ->
            {ended, Status, binary:split(iolist_to_binary(Output), <<"\n">>, [global, trim_all])}
    end.


errors(Line, Options) ->
    case message(Line) of
        #{<<"type">> := <<"checked">>, <<"errors">> := Errors} ->
            Errors;
        #{<<"level">> := <<"warn">>, <<"text">> := Text} ->
            %% Otherwise, the process that starts next logs the same.
            cluster_host_config:is_alone(Options) andalso ?LOG_WARNING("cluster-host: ~ts", [Text]),
            [];
        _ ->
            []
    end.


message(Line) ->
    try cluster_host_json:decode(Line) catch error:_ -> #{} end.
