%% Turns a strategy that libcluster runs into a source of members.
%%
%% libcluster gives each strategy three functions: `connect`, `disconnect` and `list_nodes`. The strategy receives
%% ours, which only keep a list of the nodes it wants. cluster-host reads that list with its strategy `file`, and then
%% treats the nodes like any others. In particular, it decides when to call the topology's real functions, which
%% `disconnect_after` depends on.
-module(cluster_host_source).
-behaviour(gen_server).

-export([file/1, wrap/1]).
-export([start_link/2, follow/2, end_init/1, await_attempts/1, is_wanted/2]).
-export([connect/2, disconnect/2, list_nodes/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([listed/2]).
-export_type([source/0]).

-include_lib("kernel/include/logger.hrl").

%% `name` is the topology's name in cluster-host, and `functions` are the ones that the user configured.
-type source() :: #{name := binary(), directory := binary(), functions := cluster_host_config:functions()}.

%% A strategy never tells us that it has dropped a dead node, because libcluster disconnects only connected nodes. So a
%% node stays listed for this long after it was last connected or asked for. Some strategies ask only once, so this has
%% to cover every outage that Erlang's tick would have ridden out (75 s), and the longest wait of `disconnect_after` (90 s).
-define(LISTED_MS, 120000).
%% Above this number, the nodes that are no longer listed are forgotten.
-define(REMEMBERED_MAX, 10000).
-define(REFRESH_MS,     5000).
%% How long `connect` waits for an outcome. This is cluster-host's default deadline for an attempt.
-define(ATTEMPT_MS_MAX, 5000).
%% During the start, all calls of `connect` together wait only this long. libcluster makes them one after the other, so
%% a few dead nodes would otherwise use up `start_timeout` before the strategy has named a living one.
-define(START_ATTEMPTS_MS_MAX, 1000).

-record(state, {
          source :: cluster_host_secret:hidden(source()),
          %% Whether each of the topology's members is connected, unless its first attempt is still in flight. The events of
          %% the server `cluster_host` keep this up to date.
          outcomes = #{} :: #{node() => boolean()},
          %% The callers of `connect` that wait for each node's outcome, by the timers of their deadlines.
          connecting = #{} :: #{node() => #{reference() => gen_server:from()}},
          %% The callers of `await_attempts`, and the listed nodes that they still wait for.
          awaiting = [] :: [gen_server:from()],
          untried = #{} :: #{node() => true},
          %% When each of the strategy's nodes was last connected or asked for. A node that is no longer listed stays in
          %% here, so that it becomes a member again if it connects to us.
          seen = #{} :: #{node() => integer()},
          %% A strategy that compares its nodes with `Node.list()` never asks for one that connected to us first. So from the
          %% end of its `init` until it calls our `list_nodes`, every node that connects is presumed to be one of its own.
          presuming = later :: later | yes | no,
          %% Such a node is a member for as long as its connection lasts. We never dial it, because the strategy may have
          %% closed the connection itself.
          presumed = #{} :: #{node() => true},
          %% During the start: how long `connect` may wait, and from its first call on, until when.
          start = over :: {budget, non_neg_integer()} | {deadline, integer()} | over,
          start_timeout :: non_neg_integer(),
          cleaner :: port() | undefined,
          last_write = ok :: ok | {error, term()}
         }).


%% Returns the path of the list in a source's directory.
-spec file(binary()) -> binary().
file(Directory) ->
    filename:join(Directory, "nodes.json").


%% Returns the functions that the strategy receives.
-spec wrap(source()) -> [{atom(), {module(), atom(), list()}}].
wrap(Source) ->
    [ {Function, {?MODULE, Function, [Source]}} || Function <- [connect, disconnect, list_nodes] ].


-spec start_link(cluster_host_secret:hidden(source()), non_neg_integer()) -> {ok, pid()} | {error, term()}.
start_link(Hidden, StartTimeout) ->
    gen_server:start_link({local, process(cluster_host_secret:reveal(Hidden))}, ?MODULE, {Hidden, StartTimeout}, []).


%% Subscribes to the members of a server that has just started, which show the outcome of each attempt.
-spec follow(source(), pid()) -> ok.
follow(Source, Server) ->
    gen_server:call(process(Source), {follow, Server}, infinity).


%% Tells the source that the strategy has returned from `init`.
-spec end_init(source()) -> ok.
end_init(Source) ->
    gen_server:call(process(Source), end_init, infinity).


%% Waits until cluster-host has tried each listed node. There is no time limit.
-spec await_attempts(source()) -> ok.
await_attempts(Source) ->
    gen_server:call(process(Source), await_attempts, infinity).


%% Returns whether cluster-host may connect a node. It can ask before it has read that the node is no longer listed.
-spec is_wanted(source(), node()) -> boolean().
is_wanted(Source, Node) ->
    gen_server:call(process(Source), {known, [Node]}, infinity) =/= [] orelse lists:member(Node, connected(Source)).


%% Adds a node, and returns whether it is connected, like `net_kernel:connect_node/1`.
-spec connect(source(), node()) -> boolean() | ignored.
connect(#{functions := #{connect := Connect}} = Source, Node) ->
    case is_node_name(Node) of
        true ->
            Deadline = gen_server:call(process(Source), {add, Node}, infinity),
            case is_alive() of
                true -> lists:member(Node, connected(Source)) orelse await_outcome(Source, Node, Deadline);
                false -> ignored
            end;
        %% One such name would invalidate the whole list. The real function fails, and libcluster logs the name.
        false ->
            cluster_host_connector:call(Connect, [Node])
    end.


%% Removes a node. What happens to its connection is up to cluster-host, as with any other strategy.
%% libcluster's `disconnect_nodes` skips any node that `list_nodes` leaves out, such as one that was never asked for.
-spec disconnect(source(), node()) -> true.
disconnect(Source, Node) ->
    gen_server:call(process(Source), {remove, Node}, infinity).


%% Returns the connected nodes that the strategy has asked for. libcluster calls `connect` only for nodes that are
%% missing here, so with all connected nodes, we'd never hear about one that connected to us first.
-spec list_nodes(source()) -> [node()].
list_nodes(Source) ->
    gen_server:cast(process(Source), stop_presuming),
    gen_server:call(process(Source), {known, connected(Source)}, infinity).


process(#{directory := Directory}) ->
    binary_to_atom(filename:basename(Directory), utf8).


connected(#{functions := #{list_nodes := List}}) ->
    cluster_host_connector:call(List, []).


is_node_name(Node) ->
    Part = "[^@\\p{Z}\\p{Cc}]+",
    is_atom(Node) andalso re:run(atom_to_binary(Node, utf8), ["\\A", Part, "@", Part, "\\z"], [unicode]) =/= nomatch.


await_outcome(Source, Node, Deadline) ->
    now_ms() < Deadline andalso gen_server:call(process(Source), {await_outcome, Node, Deadline}, infinity).


init({Hidden, StartTimeout}) ->
    process_flag(trap_exit, true),
    #{directory := Directory} = cluster_host_secret:reveal(Hidden),
    %% A predecessor that was killed may have left its list behind.
    _ = file:del_dir_r(Directory),
    ok = net_kernel:monitor_nodes(true),
    erlang:send_after(?REFRESH_MS, self(), refresh),
    Budget = min(?START_ATTEMPTS_MS_MAX, StartTimeout div 2),
    Cleaner = start_cleaner(Directory),
    {ok, publish(#state{source = Hidden, start = {budget, Budget}, start_timeout = StartTimeout, cleaner = Cleaner})}.


%% `mix test` and `mix run` halt the node without stopping its processes, so `terminate` isn't enough. This shell removes
%% the directory when its input closes, unless it receives a line first.
start_cleaner(Directory) ->
    try
        open_port({spawn_executable, "/bin/sh"}, [{args, ["-c", "read -r line || rm -rf -- \"$0\"", Directory]}])
    catch
        error:_ -> undefined
    end.


handle_call({follow, Server}, _From, State) ->
    ok = gen_server:call(Server, subscribe, infinity),
    Members = gen_server:call(Server, members, infinity),
    Note = fun(#{name := Node} = Member, Noted) -> note_outcome(Node, Member, Noted) end,
    {reply, ok, lists:foldl(Note, State#state{outcomes = #{}}, Members)};
handle_call(end_init, _From, #state{presuming = Presuming, start_timeout = Timeout} = State) ->
    %% Usually `await_attempts` ends the start, but nobody calls it after a restart of this process.
    erlang:send_after(Timeout, self(), end_start),
    Next =
        case Presuming of
            later -> yes;
            _ -> Presuming
        end,
    {reply, ok, presume(nodes(), State#state{presuming = Next})};
handle_call(await_attempts, From, #state{awaiting = Awaiting} = State) ->
    {noreply, find_untried(State#state{start = over, awaiting = [From | Awaiting]})};
handle_call({await_outcome, Node, _}, _From, #state{outcomes = Outcomes} = State) when is_map_key(Node, Outcomes) ->
    {reply, map_get(Node, Outcomes), State};
handle_call({await_outcome, Node, Deadline}, From, #state{connecting = Connecting} = State) ->
    Timer = erlang:start_timer(Deadline, self(), {give_up, Node}, [{abs, true}]),
    Callers = maps:get(Node, Connecting, #{}),
    {noreply, State#state{connecting = Connecting#{Node => Callers#{Timer => From}}}};
handle_call({known, Nodes}, _From, #state{seen = Seen} = State) ->
    {reply, [ Node || Node <- Nodes, is_map_key(Node, Seen) ], State};
handle_call({add, Node}, _From, State) when Node =:= node() ->
    {reply, now_ms(), State};
handle_call({add, _} = Request, From, #state{start = {budget, Budget}} = State) ->
    handle_call(Request, From, State#state{start = {deadline, now_ms() + Budget}});
handle_call({add, Node}, _From, #state{seen = Seen, presumed = Presumed} = State) ->
    Now = now_ms(),
    Added = State#state{seen = Seen#{Node => Now}, presumed = maps:remove(Node, Presumed)},
    case listed(maps:with([Node], Seen), Now) of
        [] -> {reply, attempt_deadline(Now, State), publish(Added)};
        %% cluster-host is already retrying this node, so there is no new outcome to wait for.
        [Node] -> {reply, Now, Added}
    end;
handle_call({remove, Node}, _From, #state{seen = Seen, presumed = Presumed} = State)
  when is_map_key(Node, Seen); is_map_key(Node, Presumed) ->
    Removed = publish(State#state{seen = maps:remove(Node, Seen), presumed = maps:remove(Node, Presumed)}),
    {reply, true, stop_awaiting(Node, Removed)};
handle_call({remove, _}, _From, State) ->
    {reply, true, State}.


handle_cast(stop_presuming, State) ->
    {noreply, State#state{presuming = no}}.


%% The list is written even if it hasn't changed. That retries a failed write, and keeps cleaners of /tmp away from it.
handle_info(refresh, #state{seen = Seen, presumed = Presumed} = State) ->
    erlang:send_after(?REFRESH_MS, self(), refresh),
    Now = now_ms(),
    Renewed = maps:merge(Seen, maps:from_keys(connected_among(maps:keys(Seen), State), Now)),
    Kept =
        case map_size(Renewed) > ?REMEMBERED_MAX of
            true -> maps:with(listed(Renewed, Now), Renewed);
            false -> Renewed
        end,
    StillConnected = maps:with(connected_among(maps:keys(Presumed), State), Presumed),
    {noreply, find_untried(publish(State#state{seen = Kept, presumed = StillConnected}))};
handle_info({cluster_host, #{node := Node, member := Member}}, State) ->
    {noreply, note_outcome(Node, Member, State)};
handle_info({timeout, Timer, {give_up, Node}}, #state{connecting = Connecting} = State) ->
    case Connecting of
        #{Node := #{Timer := From} = Callers} when map_size(Callers) =:= 1 ->
            gen_server:reply(From, false),
            {noreply, State#state{connecting = maps:remove(Node, Connecting)}};
        #{Node := #{Timer := From} = Callers} ->
            gen_server:reply(From, false),
            {noreply, State#state{connecting = Connecting#{Node := maps:remove(Timer, Callers)}}};
        %% The outcome came first.
        #{} ->
            {noreply, State}
    end;
%% The list contains this node, whose name has changed.
handle_info({nodeup, Node}, State) when Node =:= node() ->
    {noreply, publish(State)};
handle_info({nodeup, Node}, State) ->
    {noreply, presume([Node], State)};
handle_info({nodedown, Node}, #state{presumed = Presumed} = State) when is_map_key(Node, Presumed) ->
    {noreply, publish(State#state{presumed = maps:remove(Node, Presumed)})};
handle_info(end_start, State) ->
    {noreply, State#state{start = over}};
handle_info(_, State) ->
    {noreply, State}.


terminate(_Reason, #state{source = Hidden, cleaner = Cleaner}) ->
    %% The cleaner could come too late, and remove the list of this process's successor.
    try port_command(Cleaner, "\n") catch error:badarg -> false end,
    #{directory := Directory} = cluster_host_secret:reveal(Hidden),
    file:del_dir_r(Directory).


note_outcome(Node, Member, #state{source = Hidden, outcomes = Outcomes, connecting = Connecting} = State) ->
    #{name := Name} = cluster_host_secret:reveal(Hidden),
    case outcome(Name, Member) of
        none ->
            State#state{outcomes = maps:remove(Node, Outcomes)};
        IsConnected ->
            maps:foreach(fun(_, From) -> gen_server:reply(From, IsConnected) end, maps:get(Node, Connecting, #{})),
            Noted = State#state{outcomes = Outcomes#{Node => IsConnected}, connecting = maps:remove(Node, Connecting)},
            stop_awaiting(Node, Noted)
    end.


outcome(_, nil) ->
    none;
outcome(Name, #{topologies := Topologies}) ->
    case [ Connection || #{name := Topology, connection := Connection} <- Topologies, Topology =:= Name ] of
        [Connection] when Connection =/= <<"connecting">> -> Connection =:= <<"up">>;
        _ -> none
    end.


%% After the last node, the whole list is read once more, because the strategy may have added to it.
stop_awaiting(Node, #state{untried = Untried} = State) ->
    case maps:remove(Node, Untried) of
        Rest when map_size(Rest) =:= 0 -> find_untried(State);
        Rest -> State#state{untried = Rest}
    end.


%% Answers the callers of `await_attempts` if each listed node has an outcome.
find_untried(#state{awaiting = []} = State) ->
    State;
find_untried(#state{seen = Seen, outcomes = Outcomes, awaiting = Awaiting} = State) ->
    case [ Node || Node <- listed(Seen, now_ms()), not is_map_key(Node, Outcomes) ] of
        [] ->
            lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Awaiting),
            State#state{awaiting = [], untried = #{}};
        Untried ->
            State#state{untried = maps:from_keys(Untried, true)}
    end.


presume(Nodes, #state{presuming = yes, seen = Seen, presumed = Presumed} = State) ->
    Unknown = [ Node || Node <- Nodes, not is_map_key(Node, Seen), not is_map_key(Node, Presumed) ],
    case connected_among(Unknown, State) of
        [] -> State;
        New -> publish(State#state{presumed = maps:merge(Presumed, maps:from_keys(New, true))})
    end;
presume(_, State) ->
    State.


%% cluster-host calls the same function, and reports its failures.
connected_among([], _) ->
    [];
connected_among(Nodes, #state{source = Hidden}) ->
    try maps:from_keys(connected(cluster_host_secret:reveal(Hidden)), true) of
        Connected -> [ Node || Node <- Nodes, is_map_key(Node, Connected), is_node_name(Node) ]
    catch
        _:_ -> []
    end.


attempt_deadline(Now, #state{start = over}) -> Now + ?ATTEMPT_MS_MAX;
attempt_deadline(_, #state{start = {deadline, Deadline}}) -> Deadline.


%% Returns the nodes that are listed at this time.
-spec listed(#{node() => integer()}, integer()) -> [node()].
listed(Seen, Now) ->
    [ Node || {Node, At} <- maps:to_list(Seen), Now - At < ?LISTED_MS ].


publish(#state{source = Hidden, seen = Seen, presumed = Presumed, last_write = Before} = State) ->
    #{name := Name, directory := Directory} = cluster_host_secret:reveal(Hidden),
    %% cluster-host takes an empty list for a broken source, and would keep the last member for minutes.
    Local =
        case is_alive() of
            true -> [node()];
            false -> []
        end,
    Nodes = Local ++ listed(Seen, now_ms()) ++ maps:keys(Presumed),
    Result = write(Directory, cluster_host_json:encode([ atom_to_binary(Node, utf8) || Node <- Nodes ])),
    case Result of
        Before ->
            ok;
        ok ->
            Format = "cluster-host: topologies.~ts: the list of nodes can be written again",
            ?LOG_INFO(Format, [Name], #{topology => Name});
        {error, Reason} ->
            Format = "cluster-host: topologies.~ts: cannot write the list of nodes in ~ts: ~ts; new nodes are not "
                     "connected until you repair this directory, or set TMPDIR to another one",
            ?LOG_ERROR(Format, [Name, Directory, file:format_error(Reason)], #{topology => Name})
    end,
    State#state{last_write = Result}.


%% Whoever can change the list decides which machines we shake hands with, so the directory is private. cluster-host
%% reads a renamed file immediately, and never sees half of it.
write(Directory, Content) ->
    New = filename:join(Directory, "new"),
    _ = file:make_dir(Directory),
    until_error([fun() -> file:change_mode(Directory, 8#700) end,
                 fun() -> file:write_file(New, Content, [raw]) end,
                 fun() -> file:rename(New, file(Directory)) end]).


until_error([]) ->
    ok;
until_error([Step | Steps]) ->
    case Step() of
        ok -> until_error(Steps);
        Error -> Error
    end.


now_ms() ->
    erlang:monotonic_time(millisecond).
