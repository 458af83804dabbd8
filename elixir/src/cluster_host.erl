%% Runs cluster-host as part of an Erlang node. `docs/guides/child-process.md` of cluster-host describes the
%% messages between both.
%%
%% The process ends with this server, because its standard input is closed then. If it ends earlier or hangs,
%% it is started again with the last members, so that the application notices nothing.
-module(cluster_host).
-behaviour(gen_server).

-export([child_spec/1, start_link/1, members/0, subscribe/0, await_members/2, explain/1]).
-export([members/1, subscribe/1, await_members/3, explain/2]).
-export([drain/0, drain/1, cancel_drain/0, cancel_drain/1, set_attributes/1, set_attributes/2]).
-export([endpoints/1, endpoints/2, endpoints/3, watch/1, watch/2, watch/3, command/1, command/2]).
-export([disconnect_status/0, disconnect_status/1, ready_nodes/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, code_change/3, terminate/2]).
-export_type([options/0, instance/0, member/0, member_topology/0, event_type/0, event/0, ready_event/0]).

-include_lib("kernel/include/logger.hrl").

-type options() :: map() | [{atom(), term()}].
%% The option `name` of `start_link`, or its result. `cluster_host` is the first instance that is running.
-type instance() :: supervisor:sup_ref().
%% Members and events have the keys of the HTTP API. Times are text in RFC 3339.
-type member() :: #{
                    name := node(),
                    self := boolean(),
                    state := discovered | up | down | leaving,
                    since := binary(),
                    incarnation := non_neg_integer() | nil,
                    addresses := [binary()],
                    attributes := #{binary() => binary()},
                    topologies := [member_topology()],
                    reason := binary() | nil,
                    reason_code => atom(),
                    help => binary(),
                    evidence => #{binary() => term()}
                   }.
-type member_topology() :: #{
                             name := binary(),
                             connection := binary(),
                             since := binary(),
                             removed_at := binary() | nil,
                             reason := binary() | nil,
                             reason_code => atom(),
                             help => binary(),
                             readiness => binary(),
                             silent => boolean()
                            }.
-type event_type() :: node_discovered | node_up | node_down | node_updated | node_left | connect_failed.
-type event() :: #{
                   type := event_type(),
                   node := node(),
                   member := member() | nil,
                   reason := binary() | nil,
                   reason_code => atom(),
                   help => binary(),
                   changed => [binary()],
                   topology => binary() | nil,
                   isolated => boolean(),
                   at => binary(),
                   epoch => binary(),
                   cursor => binary(),
                   revision => non_neg_integer()
                  }.
-type ready_event() :: #{type := ready_changed, nodes := [node()]}.

%% Wait before the first restart, and the longest wait. Each wait is four times as long as the one before.
-define(RESTART_MS_MIN, 250).
-define(RESTART_MS_MAX, 60000).
%% The process receives a ping with each tick, and hangs if it does not answer for this number of ticks. Ticks
%% are counted instead of time, so that a pause of the whole machine is not taken for a hang.
-define(TICK_MS,              1000).
-define(UNANSWERED_TICKS_MAX, 10).
%% After this number, its last status of `disconnect_after` is out of date.
-define(STATUS_TICKS_MAX, 3).
%% After this number, a whole interval has passed without an answer, and its endpoints are out of date.
-define(ENDPOINTS_TICKS_MAX, 2).
%% How long `await_members` gives the supervisor to replace a server that has ended. Without one, the caller exits.
-define(SERVER_RESTART_MS, 50).
%% The longest timeout that `receive` accepts, which is 49 days.
-define(RECEIVE_MS_MAX, 16#FFFFFFFF).
%% `doctor` gives each of its slow checks 10 s.
-define(COMMAND_MS_MAX, 120000).
-define(NOT_RUNNING,    <<"cluster-host does not run: see the log of this node">>).
-define(NOT_ANSWERING,  <<"cluster-host does not answer: it is started again if this lasts">>).

%% For hot upgrades, `code_change/3` must convert each change of this record, in both directions.
-record(state, {
          options :: cluster_host_secret:hidden(options()),
          functions :: cluster_host_secret:hidden(map()),
          %% Status of the option `disconnect_after`.
          guard = off :: cluster_host_guard_status:state(),
          daemon = down :: down | cluster_host_daemon:daemon(),
          %% Name of this node at the last start of the process.
          local :: node() | undefined,
          %% From the end of one process until the next one has tried each node, the members are those of the old one.
          is_resuming = false :: boolean(),
          %% Time of the last tick, and of the last one that was late because this node was paused.
          ticked = erlang:monotonic_time(millisecond) :: integer(),
          continued :: integer() | undefined,
          %% What the next attempt to connect a member has to know. `true` means that the member may be paused, because its
          %% connection was lost or the last attempt got no answer.
          setbacks = #{} :: #{binary() => true | cluster_host_connector:refusal()},
          %% Members that stopped in an orderly way, and have not connected since.
          stopped = #{} :: #{binary() => true},
          telemetry :: pid(),
          %% Time of the last start, and number of restarts in a row.
          started = 0 :: integer(),
          restarts = 0 :: non_neg_integer(),
          %% Members by name, as cluster-host sends them.
          members = #{} :: #{binary() => map()},
          census = cluster_host_census:new() :: cluster_host_census:census(),
          %% Process that waits for the first connection attempts.
          starter :: reference(),
          %% Monitors of the subscribers.
          subscribers = #{} :: #{pid() => reference()},
          %% Callers of `await_members` by their aliases, each with its count and our monitor of it.
          waiting = #{} :: #{reference() => {pos_integer(), reference()}},
          %% Changes of this node that the process has accepted, for its next start.
          update = #{draining => false, attributes => #{}} :: map()
         }).


-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) ->
    Start = {?MODULE, start_link, [cluster_host_secret:hide(Options)]},
    #{id => ?MODULE, start => Start, type => supervisor, modules => [cluster_host_instance]}.


-spec start_link(options()) -> {ok, pid()} | {error, {invalid_configuration | no_program, binary()} | term()}.
start_link(Options) ->
    cluster_host_instance:start_link(Options).


-spec members() -> [member()].
members() ->
    members(?MODULE).


-spec members(instance()) -> [member()].
members(Instance) ->
    gen_server:call(cluster_host_instance:server(Instance), members).


%% Returns a monitor of this server. Its `DOWN` message means that the subscription has ended.
-spec subscribe() -> reference().
subscribe() ->
    subscribe(?MODULE).


-spec subscribe(instance()) -> reference().
subscribe(Instance) ->
    Server = cluster_host_instance:server(Instance),
    Monitor = monitor(process, Server),
    ok = gen_server:call(Server, subscribe),
    Monitor.


-spec await_members(pos_integer(), non_neg_integer()) -> ok | {error, timeout}.
await_members(Count, Timeout) ->
    await_members(?MODULE, Count, Timeout).


-spec await_members(instance(), pos_integer(), non_neg_integer()) -> ok | {error, timeout}.
await_members(Instance, Count, Timeout) ->
    await_until(Instance, Count, erlang:monotonic_time(millisecond) + Timeout).


await_until(Instance, Count, Deadline) ->
    Server = cluster_host_instance:server(Instance),
    Alias = monitor(process, Server, [{alias, demonitor}]),
    Result =
        try gen_server:call(Server, {await_members, Count, Alias}) of
            ok -> ok;
            waiting -> await_wakeup(Alias, Deadline)
        after
            demonitor(Alias, [flush]),
            receive {Alias, ok} -> ok after 0 -> ok end,
            gen_server:cast(Server, {stop_waiting, Alias})
        end,
    case Result of
        server_ended ->
            timer:sleep(?SERVER_RESTART_MS),
            await_until(Instance, Count, Deadline);
        _ ->
            Result
    end.


await_wakeup(Alias, Deadline) ->
    Left = max(0, Deadline - erlang:monotonic_time(millisecond)),
    receive
        {Alias, ok} -> ok;
        {'DOWN', Alias, _, _, _} -> server_ended
    after
        min(Left, ?RECEIVE_MS_MAX) ->
            {error, timeout}
    end.


%% Returns the instances of a service that should receive requests. Only the first call with these arguments calls a process.
-spec endpoints(cluster_host_endpoints:service()) -> cluster_host_endpoints:result().
endpoints(Service) ->
    endpoints(Service, []).


-spec endpoints(cluster_host_endpoints:service(), [cluster_host_endpoints:option()]) -> cluster_host_endpoints:result().
endpoints(Service, Options) ->
    endpoints(?MODULE, Service, Options).


-spec endpoints(instance(), cluster_host_endpoints:service(), [cluster_host_endpoints:option()]) ->
          cluster_host_endpoints:result().
endpoints(Instance, Service, Options) ->
    cluster_host_endpoints:lookup(Instance, Service, Options).


%% Sends the caller the result of `endpoints`, now and after each change. Returns a monitor, as `subscribe` does.
-spec watch(cluster_host_endpoints:service()) -> reference().
watch(Service) ->
    watch(Service, []).


-spec watch(cluster_host_endpoints:service(), [cluster_host_endpoints:option()]) -> reference().
watch(Service, Options) ->
    watch(?MODULE, Service, Options).


-spec watch(instance(), cluster_host_endpoints:service(), [cluster_host_endpoints:option()]) -> reference().
watch(Instance, Service, Options) ->
    cluster_host_endpoints:watch(Instance, Service, Options).


%% Runs a command of cluster-host for this node, such as `"explain shop@10.0.0.2"`, and prints its output. A list of binaries
%% is a list of arguments.
-spec command(unicode:chardata()) -> ok | {error, pos_integer()}.
command(Line) ->
    command(?MODULE, Line).


-spec command(instance(), unicode:chardata()) -> ok | {error, pos_integer()}.
command(Instance, Line) ->
    Arguments =
        case Line of
            [First | _] when is_binary(First) -> Line;
            _ -> string:lexemes(unicode:characters_to_binary(Line), " ")
        end,
    {Status, Text} =
        case gen_server:call(cluster_host_instance:server(Instance), {command, Arguments}, ?COMMAND_MS_MAX) of
            ?NOT_RUNNING -> {3, [?NOT_RUNNING, $\n]};
            Output -> Output
        end,
    io:put_chars(Text),
    case Status of
        0 -> ok;
        _ -> {error, Status}
    end.


%% Explains a node, or each node that is or was at an address, such as `"10.0.0.2"` or `"10.0.0.2:4000"`.
-spec explain(node() | unicode:chardata()) -> binary().
explain(NodeOrAddress) ->
    explain(?MODULE, NodeOrAddress).


-spec explain(instance(), node() | unicode:chardata()) -> binary().
explain(Instance, NodeOrAddress) ->
    try gen_server:call(cluster_host_instance:server(Instance), explain_request(NodeOrAddress)) of
        {_Status, Output} -> Output;
        Explanation -> Explanation
    catch
        exit:{timeout, _} -> ?NOT_ANSWERING
    end.


explain_request(Node) when is_atom(Node) ->
    explain_request(atom_to_binary(Node, utf8));
explain_request(Given) ->
    <<Text/binary>> = unicode:characters_to_binary(Given),
    case string:find(Text, "@") of
        %% The message `explain` takes only a name.
        nomatch -> {command, [<<"explain">>, <<"--">>, Text]};
        _ -> {explain, Text}
    end.


%% Returns whether `disconnect_after` is in effect, or which nodes prevent it. The result is up to a second old.
-spec disconnect_status() -> cluster_host_guard_status:status().
disconnect_status() ->
    disconnect_status(?MODULE).


-spec disconnect_status(instance()) -> cluster_host_guard_status:status().
disconnect_status(Instance) ->
    gen_server:call(cluster_host_instance:server(Instance), disconnect_status).


%% Returns the nodes that are ready for requests, in sorted order. It needs the option `readiness`, and calls no process.
-spec ready_nodes() -> [node()].
ready_nodes() ->
    cluster_host_readiness:ready_nodes().


-spec drain() -> ok | {error, binary()}.
drain() ->
    drain(?MODULE).


-spec drain(instance()) -> ok | {error, binary()}.
drain(Instance) ->
    update(Instance, #{draining => true}).


-spec cancel_drain() -> ok | {error, binary()}.
cancel_drain() ->
    cancel_drain(?MODULE).


-spec cancel_drain(instance()) -> ok | {error, binary()}.
cancel_drain(Instance) ->
    update(Instance, #{draining => false}).


%% The value `nil` removes an attribute.
-spec set_attributes(map() | [{term(), term()}]) -> ok | {error, binary()}.
set_attributes(Attributes) ->
    set_attributes(?MODULE, Attributes).


-spec set_attributes(instance(), map() | [{term(), term()}]) -> ok | {error, binary()}.
set_attributes(Instance, Attributes) when is_map(Attributes) ->
    set_attributes(Instance, maps:to_list(Attributes));
set_attributes(Instance, Attributes) ->
    Pair = fun({Key, nil}) -> {cluster_host_config:text(Key), nil};
              ({Key, Value}) -> {cluster_host_config:text(Key), cluster_host_config:text(Value)}
           end,
    update(Instance, #{attributes => maps:from_list(lists:map(Pair, Attributes))}).


%% A process that hangs is ended, so the call returns.
update(Instance, Update) ->
    gen_server:call(cluster_host_instance:server(Instance), {update, Update}, infinity).


init({Given, Starter}) ->
    Options = cluster_host_secret:reveal(Given),
    process_flag(trap_exit, true),
    cluster_host_endpoints:ensure_table(),
    ok = net_kernel:monitor_nodes(true, [{node_type, all}, nodedown_reason]),
    erlang:send_after(?TICK_MS, self(), tick),
    %% This is normal in development.
    case is_alive() of
        true -> ok;
        false -> ?LOG_INFO("this node has no name, so it is a cluster of one; to join others, start it with --name")
    end,
    self() ! start,
    {ok, #state{
           starter = Starter,
           options = cluster_host_secret:hide(Options),
           functions = cluster_host_secret:hide(cluster_host_config:functions(Options)),
           telemetry = cluster_host_telemetry:start_link()
          }}.


handle_call(members, _From, State) ->
    Members = lists:map(fun cluster_host_event:member/1, cluster_host_census:members(State#state.census)),
    {reply, correct(Members, State), State};
handle_call({await_members, Count, Alias}, {Pid, _}, #state{waiting = Waiting} = State) ->
    case has_members(Count, State) of
        true ->
            {reply, ok, State};
        false ->
            Monitor = monitor(process, Pid, [{tag, {waiter_ended, Alias}}]),
            {reply, waiting, State#state{waiting = Waiting#{Alias => {Count, Monitor}}}}
    end;
handle_call({endpoints, _, _} = Request, From, State) ->
    %% Without a process, nothing is sent now, and the next one is sent all queries.
    Messages = cluster_host_endpoints:handle_call(Request, From, absence(State)),
    lists:foreach(fun(Message) -> send(Message, State) end, Messages),
    {noreply, State};
handle_call(subscribe, {Pid, _}, #state{subscribers = Subscribers} = State) when is_map_key(Pid, Subscribers) ->
    {reply, ok, State};
handle_call(subscribe, {Pid, _}, #state{subscribers = Subscribers} = State) ->
    {reply, ok, State#state{subscribers = Subscribers#{Pid => monitor(process, Pid)}}};
handle_call(disconnect_status, _From, State) ->
    {reply, cluster_host_guard_status:status(State#state.guard), State};
handle_call({Question, _}, _From, #state{daemon = down} = State) when Question =:= explain; Question =:= command ->
    {reply, ?NOT_RUNNING, State};
handle_call({explain, Node}, From, #state{daemon = Daemon} = State) ->
    Message = #{type => explain, node => Node},
    {noreply, State#state{daemon = cluster_host_daemon:ask(Message, Node, From, Daemon)}};
handle_call({command, Arguments}, From, #state{daemon = Daemon} = State) ->
    Id = erlang:unique_integer([positive]),
    Message = #{type => command, id => Id, arguments => Arguments},
    {noreply, State#state{daemon = cluster_host_daemon:ask(Message, Id, From, Daemon)}};
handle_call({update, _}, _From, #state{daemon = down} = State) ->
    {reply, {error, ?NOT_RUNNING}, State};
handle_call({update, Update}, From, #state{daemon = Daemon} = State) ->
    {noreply, State#state{daemon = cluster_host_daemon:update(Update, From, Daemon)}};
handle_call(_, _From, State) ->
    {reply, {error, unknown_call}, State}.


handle_cast({result, Pid, Result}, #state{daemon = Daemon} = State) when Daemon =/= down ->
    {noreply, finish_request(Pid, Result, State)};
handle_cast({stop_waiting, Alias}, State) ->
    {noreply, stop_waiting(Alias, State)};
handle_cast({stopping, Node}, #state{members = Members, stopped = Stopped} = State) when is_map_key(Node, Members) ->
    {noreply, State#state{stopped = Stopped#{Node => true}}};
handle_cast({ready_changed, Nodes}, State) ->
    broadcast(#{type => ready_changed, nodes => Nodes}, State),
    {noreply, State};
handle_cast(child_changed, State) ->
    announces_readiness(State) andalso send(#{type => ready, ready => cluster_host_ready:is_running()}, State),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.


handle_info(start, #state{daemon = down} = State) ->
    case is_stopping() of
        false ->
            Started = start(State),
            load_modules(),
            {noreply, Started};
        true ->
            cluster_host_instance:started(State#state.starter),
            {noreply, State}
    end;
handle_info({Port, Event}, State) when is_port(Port) ->
    {noreply, handle_port(Port, Event, State)};
handle_info({'EXIT', Port, Reason}, State) when is_port(Port) ->
    {noreply, handle_port(Port, {exit, Reason}, State)};
handle_info({'EXIT', Pid, _}, #state{telemetry = Pid} = State) ->
    {noreply, State#state{telemetry = cluster_host_telemetry:start_link()}};
handle_info({'EXIT', Pid, Reason}, #state{daemon = Daemon} = State) when Daemon =/= down ->
    case cluster_host_daemon:has_request(Pid, Daemon) of
        true ->
            Error = <<"the process of the function ended: ", (cluster_host_connector:tag(Reason))/binary>>,
            {noreply, finish_request(Pid, #{error => Error}, State)};
        false ->
            {noreply, State}
    end;
handle_info(tick, State) ->
    erlang:send_after(?TICK_MS, self(), tick),
    report_counts(State),
    Ticked = State#state{ticked = erlang:monotonic_time(millisecond), continued = continued(State)},
    {noreply, check_answers(follow_environment(renew_guard(Ticked)))};
%% The distribution was started or stopped, so this node has another name.
handle_info({nodeup, Node, _}, #state{local = Node} = State) ->
    {noreply, State};
handle_info({nodeup, Node, _}, State) when Node =:= node() ->
    {noreply, rename(State)};
handle_info({nodedown, Node, _}, #state{local = Node} = State) ->
    {noreply, rename(State)};
handle_info({nodeup, Node, _}, State) ->
    State#state.guard =/= off andalso spawn(cluster_host_guard, complete_mesh, [Node]),
    send_visible_nodes([], State),
    send(#{type => connection_up, node => Node}, State),
    {noreply, wake_waiters(forget(atom_to_binary(Node, utf8), State))};
handle_info({nodedown, Node, Info}, State) ->
    %% If the node is already connected again, its `nodeup` follows.
    send_visible_nodes([Node], State),
    Reason = reason(proplists:get_value(nodedown_reason, Info), State),
    send(#{type => connection_down, node => Node, reason => Reason}, State),
    %% A visitor also reports a node that is really dead.
    case maps:find(atom_to_binary(Node, utf8), State#state.members) of
        {ok, #{<<"state">> := Seen}} when Seen =/= <<"down">> -> cluster_host_visitors:log(Node, State#state.members);
        _ -> ok
    end,
    {noreply, set_setback(atom_to_binary(Node, utf8), true, State)};
handle_info({{waiter_ended, Alias}, _, process, _, _}, State) ->
    {noreply, stop_waiting(Alias, State)};
handle_info({{watcher_ended, Query}, _, process, Pid, _}, State) ->
    cluster_host_endpoints:handle_down(Query, Pid),
    {noreply, State};
handle_info({'DOWN', _, process, Pid, _}, #state{subscribers = Subscribers} = State) ->
    {noreply, State#state{subscribers = maps:remove(Pid, Subscribers)}};
handle_info(_, State) ->
    {noreply, State}.


code_change(_Version, #state{} = State, _Extra) ->
    {ok, State}.


terminate(_Reason, #state{daemon = Daemon} = State) ->
    case Daemon =/= down andalso is_stopping() of
        true ->
            %% Most strategies have no leave message.
            gen_server:abcast(nodes(connected), ?MODULE, {stopping, atom_to_binary(node(), utf8)}),
            cluster_host_daemon:leave(Daemon);
        false ->
            ok
    end,
    close(State).


%% An earlier daemon's last messages can still arrive after we have closed its port.
-spec handle_port(port(), term(), #state{}) -> #state{}.
handle_port(Port, Event, #state{daemon = Daemon} = State) ->
    case Daemon =/= down andalso cluster_host_daemon:port(Daemon) =:= Port of
        true -> handle_daemon(Event, State);
        false -> State
    end.


-spec handle_daemon(term(), #state{}) -> #state{}.
handle_daemon({data, Data}, State) ->
    case cluster_host_daemon:read(Data, State#state.daemon) of
        {incomplete, Daemon} -> State#state{daemon = Daemon};
        {Line, Daemon} -> wake_waiters(handle_line(Line, State#state{daemon = Daemon}))
    end;
handle_daemon({exit_status, Status}, State) ->
    restart("cluster-host ended with status ~b", [Status], State);
handle_daemon({exit, Reason}, State) ->
    restart("cluster-host closed its standard input: ~tp", [Reason], State);
handle_daemon(_, State) ->
    State.


wake_waiters(#state{waiting = Waiting} = State) ->
    Satisfied = [ Alias || {Alias, {Count, _}} <- maps:to_list(Waiting), has_members(Count, State) ],
    lists:foreach(fun(Alias) -> Alias ! {Alias, ok} end, Satisfied),
    lists:foldl(fun stop_waiting/2, State, Satisfied).


stop_waiting(Alias, State) ->
    case maps:take(Alias, State#state.waiting) of
        {{_, Monitor}, Others} ->
            demonitor(Monitor),
            State#state{waiting = Others};
        error ->
            State
    end.


%% The process hears of a lost connection after us, and a new one starts out with the old members. So Erlang's
%% connections have the last word. They can only lower the count, and are read only if it's high enough without them.
has_members(Count, #state{census = Census} = State) ->
    case cluster_host_census:connected(Census) >= Count of
        true ->
            not has_usual_functions(State) orelse
            cluster_host_census:connected_among(nodes([this, connected]), Census) >= Count;
        false ->
            false
    end.


correct(Members, State) ->
    case needs_correction(State) of
        true ->
            Connected = maps:from_keys(nodes([this, connected]), true),
            [ correct_member(Member, Connected) || Member <- Members ];
        false ->
            Members
    end.


correct_member(#{name := Name, state := up} = Member, Connected) when not is_map_key(Name, Connected) ->
    Member#{state := down};
correct_member(Member, _) ->
    Member.


%% While the process does not answer, its members can be out of date. If all topologies have the usual
%% functions, the connections of Erlang show which members are no longer up.
needs_correction(#state{daemon = Daemon, is_resuming = IsResuming} = State) ->
    IsOutOfDate = Daemon =:= down orelse IsResuming orelse cluster_host_daemon:unanswered_ticks(Daemon) > 0,
    IsOutOfDate andalso has_usual_functions(State).


-spec has_usual_functions(#state{}) -> boolean().
has_usual_functions(#state{functions = Hidden}) ->
    #{nil := Usual} = Functions = cluster_host_secret:reveal(Hidden),
    Transport = fun(Each) -> maps:with([connect, list_nodes], Each) end,
    lists:usort(lists:map(Transport, maps:values(Functions))) =:= [Transport(Usual)].


%% LiveDashboard shows only what is measured while its page is open, so the counts are sent even if they haven't changed.
report_counts(#state{options = Options, telemetry = Telemetry, census = Census}) ->
    Instance = maps:get(name, cluster_host_secret:reveal(Options), ?MODULE),
    cluster_host_telemetry:notify(Telemetry, members, cluster_host_census:states(Census), #{name => Instance}).


announces_readiness(#state{options = Options}) ->
    cluster_host_config:announces_readiness(cluster_host_secret:reveal(Options)).


is_alone(#state{options = Options}) ->
    cluster_host_config:is_alone(cluster_host_secret:reveal(Options)).


is_stopping() ->
    element(1, init:get_status()) =:= stopping.


start(#state{members = Members} = State) ->
    Options = cluster_host_config:in_use(cluster_host_secret:reveal(State#state.options)),
    Environment = cluster_host_daemon:environment(Options),
    Guard =
        case {cluster_host_config:is_guarded(Options), State#state.guard} of
            {false, _} -> off;
            {true, off} -> cluster_host_guard_status:new();
            {true, Earlier} -> Earlier
        end,
    Started = renew_guard(State#state{started = erlang:monotonic_time(millisecond), local = node(), guard = Guard}),
    {Program, Arguments} = cluster_host_config:program(Options),
    try
        Message = cluster_host_config:start_message(Options),
        Daemon = cluster_host_daemon:open(Program, Arguments, Environment),
        Running = Started#state{daemon = Daemon},
        Resumed = #{incarnation => incarnation(), members => maps:values(Members), update => State#state.update},
        send(maps:merge(maps:merge(Message, Resumed), readiness(State)), Running),
        Port = cluster_host_daemon:port(Daemon),
        cluster_host_keep_alive:start(Port),
        watch_for_outages(Port, Options),
        send_visible_nodes([], Running),
        watch_endpoints(Running),
        Running
    catch
        error:Reason when is_atom(Reason) ->
            restart("cannot start ~ts: ~ts", [Program, file:format_error(Reason)], Started);
        error:Reason ->
            restart("cannot start cluster-host: ~tp", [Reason], Started)
    end.


%% Outside a release, a module is loaded on its first call, one at a time. Erlang's first handshake would have to wait
%% for `dist_util`, behind all that the first log line needs. So we use the time in which the process starts. `telemetry`
%% is optional, and gets events only if it's loaded.
load_modules() ->
    lists:foreach(fun code:ensure_loaded/1, [dist_util, telemetry, cluster_host_event]).


-spec watch_endpoints(#state{}) -> ok.
watch_endpoints(State) ->
    lists:foreach(fun(Watch) -> send(Watch, State) end, cluster_host_endpoints:messages()).


readiness(State) ->
    case announces_readiness(State) of
        true -> #{ready => cluster_host_ready:is_running()};
        false -> #{}
    end.


watch_for_outages(Port, Options) ->
    case cluster_host_connector:prevents_partitions() andalso cluster_host_config:needs_outage_rule(Options) of
        true -> cluster_host_outage:start(Port);
        false -> ok
    end.


rename(#state{members = Members} = State) ->
    self() ! start,
    lists:foldl(fun handle_event/2, close(State), cluster_host_event:differences(Members, #{})).


renew_guard(#state{guard = off} = State) ->
    State;
renew_guard(#state{guard = Guard, daemon = Daemon} = State) ->
    cluster_host_guard:enable(),
    Warned = State#state{guard = cluster_host_guard_status:warn(Guard)},
    case Daemon =:= down orelse cluster_host_daemon:unanswered_ticks(Daemon) < ?STATUS_TICKS_MAX of
        true -> Warned;
        false -> set_obstacles(#{}, Warned)
    end.


set_obstacles(Message, #state{guard = Guard, telemetry = Telemetry} = State) ->
    Obstacles = maps:get(<<"disconnect_obstacles">>, Message, not_running),
    State#state{guard = cluster_host_guard_status:set_obstacles(Obstacles, Telemetry, Guard)}.


send_visible_nodes(Excluded, State) ->
    State#state.guard =/= off andalso send(#{type => visible_nodes, nodes => nodes() -- Excluded}, State).


%% Returns the time when this node started, which is a number that grows with each start.
incarnation() ->
    Start = erlang:system_info(start_time) + erlang:time_offset(),
    erlang:convert_time_unit(Start, native, millisecond).


restart(Format, Arguments, #state{started = Started, restarts = Previous} = State) ->
    HasRun = erlang:monotonic_time(millisecond) - Started > ?RESTART_MS_MAX,
    Restarts =
        case HasRun of
            true -> 0;
            false -> Previous
        end,
    Wait = min(?RESTART_MS_MIN bsl min(2 * Restarts, 16), ?RESTART_MS_MAX),
    case is_alone(State) of
        %% Tests and development may run on a platform without a program.
        true -> Previous > 0 orelse ?LOG_WARNING(Format ++ "; without it, this node has no members", Arguments);
        false -> is_stopping() orelse ?LOG_ERROR(Format ++ "; next start in ~b ms", Arguments ++ [Wait])
    end,
    cluster_host_instance:started(State#state.starter),
    erlang:send_after(Wait, self(), start),
    close(State#state{restarts = Restarts + 1}).


%% Closes the standard input of the process, and ends all work for it.
close(#state{daemon = Daemon} = State) ->
    cluster_host_endpoints:expire(?NOT_RUNNING),
    Daemon =:= down orelse cluster_host_daemon:close(?NOT_RUNNING, Daemon),
    set_obstacles(#{}, State#state{daemon = down, is_resuming = true}).


%% Starts the process again if it has an old cookie, or is the program from before an upgrade of the package. No message
%% reports these changes. The wait lets the old process release its ports.
follow_environment(#state{daemon = Daemon} = State) ->
    case Daemon =/= down andalso cluster_host_daemon:is_outdated(Daemon) of
        true ->
            erlang:send_after(?RESTART_MS_MIN, self(), start),
            close(State);
        false ->
            State
    end.


check_answers(#state{daemon = down} = State) ->
    State;
check_answers(#state{daemon = Daemon} = State) ->
    case cluster_host_daemon:unanswered_ticks(Daemon) of
        ?UNANSWERED_TICKS_MAX ->
            cluster_host_daemon:kill(Daemon),
            restart("cluster-host did not answer for ~b ms, and was killed", [?UNANSWERED_TICKS_MAX * ?TICK_MS], State);
        _ ->
            ping(State)
    end.


-spec ping(#state{}) -> #state{}.
ping(#state{daemon = Daemon} = State) ->
    Waiting = State#state{daemon = cluster_host_daemon:ping(Daemon)},
    case absence(Waiting) of
        nil -> ok;
        Absence -> cluster_host_endpoints:expire(Absence)
    end,
    Waiting.


%% Returns why the process won't answer a new query soon, or `nil`.
absence(#state{daemon = down}) ->
    ?NOT_RUNNING;
absence(#state{daemon = Daemon}) ->
    case cluster_host_daemon:unanswered_ticks(Daemon) >= ?ENDPOINTS_TICKS_MAX of
        true -> ?NOT_ANSWERING;
        false -> nil
    end.


send(_, #state{daemon = down}) ->
    false;
send(Message, #state{daemon = Daemon}) ->
    cluster_host_daemon:send(Message, Daemon).


handle_line(Line, State) ->
    try
        handle_message(cluster_host_json:decode(Line), State)
    catch
        error:Reason ->
            ?LOG_ERROR("cannot handle a message of cluster-host: ~tp: ~ts", [Reason, Line]),
            State
    end.


handle_message(#{<<"type">> := <<"log">>, <<"level">> := Level, <<"text">> := Text} = Line, State) ->
    Node = maps:get(<<"node">>, Line, nil),
    IsExpected = Level =:= <<"warn">> andalso is_map_key(Node, State#state.stopped),
    Severity =
        case IsExpected of
            true -> info;
            false -> log_level(Level)
        end,
    %% These lines would fill the output of tests.
    IsNoise = Level =:= <<"info">> andalso is_alone(State),
    IsNoise orelse ?LOG(Severity, "cluster-host: ~ts", [Text], log_metadata(Node, State)),
    State;
handle_message(#{<<"type">> := <<"pong">>} = Message, State) ->
    %% The process only sends changes, so it has to be asked for the endpoints that expired while it didn't answer.
    case absence(State) of
        nil -> ok;
        _ -> watch_endpoints(State)
    end,
    set_obstacles(Message, State#state{daemon = cluster_host_daemon:handle_pong(State#state.daemon)});
handle_message(#{<<"type">> := <<"explanation">>, <<"node">> := Node, <<"text">> := Text}, State) ->
    Hint =
        case is_alone(State) of
            true -> "This node is a cluster of one, because it has no name, or nothing to discover.\n";
            false -> ""
        end,
    State#state{daemon = cluster_host_daemon:answer(Node, iolist_to_binary([Hint, Text]), State#state.daemon)};
handle_message(#{<<"type">> := <<"output">>, <<"id">> := Id, <<"status">> := Status, <<"text">> := Text}, State) ->
    State#state{daemon = cluster_host_daemon:answer(Id, {Status, Text}, State#state.daemon)};
handle_message(#{<<"type">> := <<"endpoints">>} = Message, State) ->
    send(cluster_host_endpoints:next(Message), State),
    cluster_host_endpoints:handle_message(Message),
    State;
handle_message(#{<<"type">> := <<"updated">>, <<"error">> := Error}, State) ->
    case cluster_host_daemon:take_update(State#state.daemon) of
        {Update, From, Daemon} when Error =:= nil ->
            gen_server:reply(From, ok),
            remember_update(Update, State#state{daemon = Daemon});
        {_, From, Daemon} ->
            gen_server:reply(From, {error, Error}),
            State#state{daemon = Daemon};
        error ->
            State
    end;
handle_message(#{<<"type">> := <<"started">>} = Message, #state{starter = Starter} = State) ->
    cluster_host_instance:started(Starter),
    set_obstacles(Message, State#state{is_resuming = false});
handle_message(#{<<"type">> := <<"resync">>, <<"members">> := List}, #state{members = Members} = State) ->
    New = maps:from_list([ {Name, Member} || #{<<"name">> := Name} = Member <- List ]),
    lists:foldl(fun handle_event/2, State, cluster_host_event:differences(Members, New));
handle_message(#{<<"type">> := <<"close_connections">>, <<"nodes">> := Nodes}, State) ->
    spawn_opt(cluster_host_guard, close, [lists:map(fun cluster_host_event:atom/1, Nodes)], [{priority, high}]),
    State;
handle_message(#{<<"type">> := <<"cancel">>, <<"id">> := Id}, #state{daemon = Daemon} = State) ->
    State#state{daemon = cluster_host_daemon:cancel_request(Id, Daemon)};
handle_message(#{<<"type">> := Type, <<"member">> := Member} = Event, State) ->
    case is_binary(maps:get(<<"node">>, Event, nil)) andalso (Member =/= nil orelse Type =:= <<"node_left">>) of
        true -> handle_event(Event, State);
        false -> State
    end;
handle_message(#{<<"id">> := _} = Request, #state{daemon = Daemon} = State) ->
    Functions = maps:get(maps:get(<<"label">>, Request, nil), cluster_host_secret:reveal(State#state.functions)),
    Server = self(),
    Marked = with_setback(Request#{is_guarded => cluster_host_guard_status:is_deciding(State#state.guard)}, State),
    Run = fun() -> gen_server:cast(Server, {result, self(), cluster_host_connector:run(Marked, Functions)}) end,
    Pid = spawn_link(Run),
    State#state{daemon = cluster_host_daemon:add_request(Pid, Request, Daemon)};
handle_message(_, State) ->
    State.


%% Adds an accepted change to those that the next daemon starts with.
-spec remember_update(map(), #state{}) -> #state{}.
remember_update(Update, #state{update = #{attributes := Before} = Earlier, options = Options} = State) ->
    Configured = cluster_host_config:attribute_keys(cluster_host_secret:reveal(Options)),
    IsNeeded = fun(Key, Value) -> Value =/= nil orelse lists:member(Key, Configured) end,
    Attributes = maps:filter(IsNeeded, maps:merge(Before, maps:get(attributes, Update, #{}))),
    State#state{update = (maps:merge(Earlier, Update))#{attributes := Attributes}}.


handle_event(#{<<"node">> := Node, <<"member">> := Member} = Event, #state{members = Members} = State) ->
    Events = cluster_host_event:about_erlang_nodes(Event, maps:get(Node, Members, nil)),
    lists:foreach(fun(Each) -> broadcast(cluster_host_event:new(Each), State) end, Events),
    Counted = State#state{census = cluster_host_census:set(Node, Member, State#state.census)},
    case Member of
        nil -> forget(Node, Counted#state{members = maps:remove(Node, Members)});
        _ -> Counted#state{members = Members#{Node => Member}}
    end.


broadcast(#{type := Type} = Event, #state{subscribers = Subscribers, telemetry = Telemetry}) ->
    lists:foreach(fun(Pid) -> Pid ! {?MODULE, Event} end, maps:keys(Subscribers)),
    cluster_host_telemetry:notify(Telemetry, Type, #{}, Event).


finish_request(Pid, Result, State) ->
    case cluster_host_daemon:take_request(Pid, State#state.daemon) of
        %% A check says nothing about the next attempt to connect, which has to remember a lost connection.
        {#{<<"id">> := Id, <<"type">> := <<"disconnect_if_dead">>}, Daemon} ->
            send(Result#{type => result, id => Id}, State),
            State#state{daemon = Daemon};
        {#{<<"id">> := Id} = Request, Daemon} ->
            send((maps:without([suspect, refusal], Result))#{type => result, id => Id}, State),
            Setback = maps:get(refusal, Result, is_map_key(suspect, Result)),
            set_setback(maps:get(<<"node">>, Request, nil), Setback, State#state{daemon = Daemon});
        %% The request was cancelled.
        error ->
            State
    end.


%% Forgets how the last connection of a node ended.
forget(Node, #state{stopped = Stopped} = State) ->
    set_setback(Node, false, State#state{stopped = maps:remove(Node, Stopped)}).


set_setback(Node, Setback, #state{members = Members, setbacks = Setbacks} = State)
  when Setback =/= false, is_map_key(Node, Members) ->
    State#state{setbacks = Setbacks#{Node => Setback}};
set_setback(Node, _, #state{setbacks = Setbacks} = State) ->
    State#state{setbacks = maps:remove(Node, Setbacks)}.


%% Tells the connector whether either node may have just continued after a pause, and whether the other one has refused us.
with_setback(Request, #state{setbacks = Setbacks} = State) ->
    Continued = continued(State),
    HasContinued = is_integer(Continued) andalso erlang:monotonic_time(millisecond) - Continued < ?TICK_MS,
    case maps:get(maps:get(<<"node">>, Request, nil), Setbacks, false) of
        IsSuspect when is_boolean(IsSuspect) -> Request#{suspect => IsSuspect orelse HasContinued};
        Refusal -> Request#{suspect => HasContinued, refusal => Refusal}
    end.


%% Returns when this node last continued after a pause. If the next tick is overdue, that is now.
continued(#state{ticked = Ticked, continued = Continued}) ->
    case erlang:monotonic_time(millisecond) of
        Now when Now - Ticked > 2 * ?TICK_MS -> Now;
        _ -> Continued
    end.


reason(killed, #state{guard = Guard}) when Guard =/= off -> <<"closed because the node was unreachable">>;
reason(Reason, _) -> unicode:characters_to_binary(io_lib:format("~0tP", [Reason, 10])).


%% Names stay text, because a line can be about any name that a stranger has sent, and atoms are never freed. A line
%% doesn't say which topology it's about, so that is known only if there is just one candidate.
log_metadata(Node, #state{members = Members, functions = Functions}) ->
    Topologies =
        case Members of
            #{Node := #{<<"topologies">> := [_ | _] = Own}} -> [ Name || #{<<"name">> := Name} <- Own ];
            #{} -> maps:keys(cluster_host_secret:reveal(Functions)) -- [nil]
        end,
    Metadata =
        case Topologies of
            [Only] -> #{topology => Only};
            _ -> #{}
        end,
    case Node of
        nil -> Metadata;
        _ -> Metadata#{node => Node}
    end.


log_level(Level) when Level =:= <<"trace">>; Level =:= <<"debug">> -> debug;
log_level(<<"warn">>) -> warning;
log_level(<<"error">>) -> error;
log_level(_) -> info.
