%% Runs cluster-host as part of an Erlang node. `docs/child-process.md` of cluster-host describes the messages between both.
%%
%% The process ends with this server, because its standard input is closed then. If it ends earlier, it is started again with the
%% last members, so that the application notices nothing.
-module(cluster_host).
-behaviour(gen_server).

-export([child_spec/1, start_link/1, members/0, subscribe/0, await_members/2, explain/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export_type([options/0, member/0, event/0]).

-type options() :: map() | [{atom(), term()}].
-type member() :: #{name := node(), state := discovered | up | down | leaving, atom() => term()}.
-type event() :: #{type := atom(), node := node(), member := member() | nil, atom() => term()}.

%% Longest piece of a line that the port delivers.
-define(LINE_BYTES, 65536).
%% Wait before the first restart, and the longest wait. Each wait is four times as long as the one before.
-define(RESTART_MS_MIN, 250).
-define(RESTART_MS_MAX, 60000).
%% Time limit for sending the leave message.
-define(LEAVE_MS_MAX, 4000).
-define(AWAIT_INTERVAL_MS, 50).
%% Callers of `explain` that wait for an answer. Earlier ones have exceeded their time limit.
-define(EXPLAINING_MAX, 100).
-define(NOT_RUNNING, <<"cluster-host does not run: see the log of this node">>).

-record(state, {
    options :: options(),
    functions :: map(),
    port :: port() | undefined,
    %% Beginning of an incomplete line.
    line = [] :: iodata(),
    %% Time of the last start, and number of restarts in a row.
    started = 0 :: integer(),
    restarts = 0 :: non_neg_integer(),
    %% Members by name, as cluster-host sends them.
    members = #{} :: #{binary() => map()},
    %% Monitors of the subscribers.
    subscribers = #{} :: #{pid() => reference()},
    %% Callers of `explain` by the name of the node.
    explaining = [] :: [{binary(), gen_server:from()}]
}).

-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) ->
    #{id => ?MODULE, start => {?MODULE, start_link, [Options]}}.

-spec start_link(options()) -> {ok, pid()} | {error, term()}.
start_link(Options) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Options, []).

-spec members() -> [member()].
members() ->
    gen_server:call(?MODULE, members).

%% Returns a monitor of this server. Its `DOWN` message means that the subscription has ended.
-spec subscribe() -> reference().
subscribe() ->
    Monitor = monitor(process, ?MODULE),
    ok = gen_server:call(?MODULE, subscribe),
    Monitor.

-spec await_members(pos_integer(), non_neg_integer()) -> ok | {error, timeout}.
await_members(Count, Timeout) ->
    await_until(Count, erlang:monotonic_time(millisecond) + Timeout).

await_until(Count, Deadline) ->
    Up = [Name || #{name := Name, state := up} <- members()],
    case erlang:monotonic_time(millisecond) < Deadline of
        _ when length(Up) >= Count ->
            ok;
        true ->
            timer:sleep(?AWAIT_INTERVAL_MS),
            await_until(Count, Deadline);
        false ->
            {error, timeout}
    end.

-spec explain(node()) -> binary().
explain(Node) ->
    gen_server:call(?MODULE, {explain, atom_to_binary(Node, utf8)}).

init(Options) ->
    process_flag(trap_exit, true),
    ok = net_kernel:monitor_nodes(true, [{node_type, all}, nodedown_reason]),
    _ = code:ensure_loaded(telemetry),
    self() ! start,
    {ok, #state{options = Options, functions = cluster_host_config:functions(Options)}}.

handle_call(members, _From, #state{members = Members} = State) ->
    {reply, lists:map(fun cluster_host_event:member/1, maps:values(Members)), State};
handle_call(subscribe, {Pid, _}, #state{subscribers = Subscribers} = State) when is_map_key(Pid, Subscribers) ->
    {reply, ok, State};
handle_call(subscribe, {Pid, _}, #state{subscribers = Subscribers} = State) ->
    {reply, ok, State#state{subscribers = Subscribers#{Pid => monitor(process, Pid)}}};
handle_call({explain, _}, _From, #state{port = undefined} = State) ->
    {reply, ?NOT_RUNNING, State};
handle_call({explain, Node}, From, #state{explaining = Explaining} = State) ->
    send(#{type => explain, node => Node}, State),
    {noreply, State#state{explaining = lists:sublist([{Node, From} | Explaining], ?EXPLAINING_MAX)}}.

handle_cast({result, Port, Result}, #state{port = Port} = State) ->
    send(Result, State),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.

handle_info(start, #state{port = undefined} = State) ->
    case {is_alive(), is_stopping()} of
        {true, false} ->
            {noreply, start(State)};
        {false, false} ->
            %% This is normal in development.
            logger:info("this node has no name, so it cannot be part of a cluster; start it with --name"),
            {noreply, State};
        {_, true} ->
            {noreply, State}
    end;
handle_info({Port, {data, {noeol, Part}}}, #state{port = Port, line = Line} = State) ->
    {noreply, State#state{line = [Line | Part]}};
handle_info({Port, {data, {eol, Part}}}, #state{port = Port, line = Line} = State) ->
    {noreply, handle_line(iolist_to_binary([Line | Part]), State#state{line = []})};
handle_info({Port, {exit_status, Status}}, #state{port = Port} = State) ->
    {noreply, restart("cluster-host ended with status ~b", [Status], State)};
handle_info({'EXIT', Port, Reason}, #state{port = Port} = State) ->
    {noreply, restart("cluster-host closed its standard input: ~tp", [Reason], State)};
handle_info({nodeup, Node, _}, State) when Node =:= node() ->
    self() ! start,
    {noreply, State};
handle_info({nodeup, Node, _}, State) ->
    send(#{type => connection_up, node => Node}, State),
    {noreply, State};
handle_info({nodedown, Node, Info}, #state{port = Port} = State) ->
    send(#{type => connection_down, node => Node, reason => reason(proplists:get_value(nodedown_reason, Info))}, State),
    case is_port(Port) andalso not is_alive() of
        true ->
            %% It starts again when the node has a name again.
            port_close(Port),
            {noreply, State#state{port = undefined}};
        false ->
            {noreply, State}
    end;
handle_info({'DOWN', _, process, Pid, _}, #state{subscribers = Subscribers} = State) ->
    {noreply, State#state{subscribers = maps:remove(Pid, Subscribers)}};
handle_info(_, State) ->
    {noreply, State}.

terminate(_Reason, #state{port = Port} = State) ->
    case is_port(Port) andalso is_stopping() of
        true ->
            send(#{type => leave}, State),
            receive
                {Port, {exit_status, _}} -> ok
            after ?LEAVE_MS_MAX -> ok
            end;
        false ->
            ok
    end.

is_stopping() ->
    element(1, init:get_status()) =:= stopping.

start(#state{options = Options, members = Members} = State) ->
    Started = State#state{started = erlang:monotonic_time(millisecond)},
    {Program, Plugins} = cluster_host_config:program(Options),
    Settings = [{args, ["run", "--stdio", "--plugins", Plugins]}, {line, ?LINE_BYTES}, binary, exit_status],
    try
        Config = cluster_host_config:new(Options),
        Running = Started#state{port = open_port({spawn_executable, Program}, Settings)},
        send(#{config => Config, incarnation => incarnation(), members => maps:values(Members)}, Running),
        Running
    catch
        error:Reason when is_atom(Reason) ->
            restart("cannot start ~ts: ~ts", [Program, file:format_error(Reason)], Started);
        error:Reason ->
            restart("cannot start cluster-host: ~tp", [Reason], Started)
    end.

%% Returns the time when this node started, which is a number that grows with each start.
incarnation() ->
    Start = erlang:system_info(start_time) + erlang:time_offset(),
    erlang:convert_time_unit(Start, native, millisecond).

restart(Format, Arguments, #state{started = Started, restarts = Previous, explaining = Explaining} = State) ->
    HasRun = erlang:monotonic_time(millisecond) - Started > ?RESTART_MS_MAX,
    Restarts = case HasRun of true -> 0; false -> Previous end,
    Wait = min(?RESTART_MS_MIN bsl min(2 * Restarts, 16), ?RESTART_MS_MAX),
    is_stopping() orelse logger:error(Format ++ "; next start in ~b ms", Arguments ++ [Wait]),
    erlang:send_after(Wait, self(), start),
    [gen_server:reply(From, ?NOT_RUNNING) || {_, From} <- Explaining],
    State#state{port = undefined, line = [], restarts = Restarts + 1, explaining = []}.

%% A message that cluster-host does not read in time is lost, so that this server never waits for it.
send(_, #state{port = undefined}) ->
    false;
send(Message, #state{port = Port}) ->
    try
        port_command(Port, [cluster_host_json:encode(Message), $\n], [nosuspend])
    catch
        %% The port has ended, and its last message is on the way.
        error:badarg -> false
    end.

handle_line(Line, State) ->
    try
        handle_message(cluster_host_json:decode(Line), State)
    catch
        error:Reason ->
            logger:error("cannot handle a message of cluster-host: ~tp: ~ts", [Reason, Line]),
            State
    end.

handle_message(#{<<"type">> := <<"log">>, <<"level">> := Level, <<"text">> := Text}, State) ->
    logger:log(log_level(Level), "cluster-host: ~ts", [Text]),
    State;
handle_message(#{<<"type">> := <<"explanation">>, <<"node">> := Node, <<"text">> := Text}, State) ->
    {Answered, Explaining} = lists:partition(fun({Name, _}) -> Name =:= Node end, State#state.explaining),
    [gen_server:reply(From, Text) || {_, From} <- Answered],
    State#state{explaining = Explaining};
handle_message(#{<<"type">> := <<"resync">>, <<"members">> := List}, #state{members = Members} = State) ->
    New = maps:from_list([{Name, Member} || #{<<"name">> := Name} = Member <- List]),
    lists:foldl(fun handle_event/2, State, cluster_host_event:differences(Members, New));
handle_message(#{<<"id">> := Id} = Request, #state{port = Port, functions = Functions} = State) ->
    Topology = maps:get(maps:get(<<"label">>, Request, nil), Functions),
    Server = self(),
    spawn(fun() ->
        Result = cluster_host_connector:run(Request, Topology),
        gen_server:cast(Server, {result, Port, Result#{type => result, id => Id}})
    end),
    State;
handle_message(#{<<"node">> := Node} = Event, State) when Node =/= nil ->
    handle_event(Event, State);
handle_message(_, State) ->
    State.

handle_event(#{<<"node">> := Node, <<"member">> := Member} = Event, #state{members = Members} = State) ->
    #{type := Type} = Translated = cluster_host_event:new(Event),
    [Pid ! {?MODULE, Translated} || Pid <- maps:keys(State#state.subscribers)],
    erlang:function_exported(telemetry, execute, 3) andalso
        telemetry:execute([?MODULE, Type], #{system_time => erlang:system_time()}, Translated),
    State#state{members = case Member of nil -> maps:remove(Node, Members); _ -> Members#{Node => Member} end}.

reason(Reason) when is_atom(Reason) -> Reason;
reason(Reason) -> unicode:characters_to_binary(io_lib:format("~tp", [Reason])).

log_level(<<"trace">>) -> debug;
log_level(<<"warn">>) -> warning;
log_level(Level) -> binary_to_existing_atom(Level, utf8).
