%% Keeps the list of ready nodes in an ETS table, for the option `readiness`.
%%
%% Readiness travels over the Erlang distribution, so it reaches exactly the nodes that could send a request, with any
%% strategy. Each node keeps its own answer in a persistent term. The others read it when they connect, and again
%% whenever the node tells them that it has changed. They call only functions of OTP for that, because a node may run
%% without this package, or with an older version.
-module(cluster_host_readiness).
-behaviour(gen_server).

-export([start_link/1, follow/1, ready_nodes/0, is_endpoint/0, await_answers/0, child_changed/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% The persistent term with this node's answer. Other versions of the package read it, so neither the key nor the values
%% `true` and `false` may change. Replacing an atom causes no global garbage collection.
-define(ANSWER, cluster_host_is_ready).
%% The registered name of the child that marks this node as ready.
-define(CHILD, cluster_host_ready).
%% A node that is still booting can't tell us when it has finished, so it is asked again at this interval.
-define(BOOTING_MS, 250).

-record(state, {
          %% Connected nodes whose last answer was that they are ready, or that they have booted without the option.
          ready = #{} :: #{node() => true | booted},
          members = #{} :: #{node() => true},
          %% The process that is asking each node. Only the latest question counts.
          asking = #{} :: #{node() => pid()},
          %% Callers of `await_answers`.
          waiting = [] :: [gen_server:from()],
          %% Members that cluster-host advises against, such as dead or draining ones. This node can be one of them.
          unfit = #{} :: #{node() => true},
          %% The nodes in the table. This node has a field of its own, because its name can change.
          listed = #{} :: #{node() => true},
          listed_self = [] :: [node()],
          child :: reference() | undefined,
          %% The server `cluster_host`, which passes each new list on to its subscribers.
          server :: pid() | undefined
         }).


%% The argument is the result of `is_endpoint/0`.
-spec start_link(boolean()) -> {ok, pid()} | {error, term()}.
start_link(IsEndpoint) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, IsEndpoint, []).


%% Subscribes to the members of a server that has just started, and tells it about each change of the list.
-spec follow(pid()) -> ok.
follow(Server) ->
    gen_server:call(?MODULE, {follow, Server}, infinity).


-spec ready_nodes() -> [node()].
ready_nodes() ->
    try
        ets:lookup_element(?MODULE, nodes, 2)
    catch
        error:badarg ->
            error({no_readiness, <<"ready_nodes() needs a running ClusterHost with the option `readiness: true`">>})
    end.


%% Waits until each connected node has answered. There is no time limit.
-spec await_answers() -> ok.
await_answers() ->
    gen_server:call(?MODULE, await_answers, infinity).


%% Returns whether this node is a service's endpoint, and so has clients besides the connected nodes.
-spec is_endpoint() -> boolean().
is_endpoint() ->
    try ets:lookup_element(?MODULE, is_endpoint, 2) catch error:badarg -> false end.


%% Announces that the child has registered its name, or has given it up.
-spec child_changed() -> ok | {error, not_running}.
child_changed() ->
    try
        gen_server:call(?MODULE, child_changed, infinity)
    catch
        exit:_ -> {error, not_running}
    end.


init(IsEndpoint) ->
    process_flag(trap_exit, true),
    ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    ets:insert(?MODULE, [{nodes, []}, {is_endpoint, IsEndpoint}]),
    ok = net_kernel:monitor_nodes(true),
    %% The child is already running if only `ClusterHost` was restarted.
    State = watch_child(#state{}),
    {ok, publish([], lists:foldl(fun ask/2, State, nodes()))}.


handle_call({follow, Server}, _From, State) ->
    ok = gen_server:call(Server, subscribe, infinity),
    Members = gen_server:call(Server, members, infinity),
    Unfit = maps:from_keys([ Node || #{name := Node} = Member <- Members, is_unfit(Member) ], true),
    Names = maps:from_keys([ Node || #{name := Node} <- Members ], true),
    %% The server may already have subscribers, which have missed any change since its start.
    notify(Server, ready_nodes()),
    gen_server:cast(Server, child_changed),
    Cleared = maps:keys(maps:without(maps:keys(Unfit), State#state.unfit)),
    Followed = lists:foldl(fun clear/2, State#state{server = Server, members = Names, unfit = Unfit}, Cleared),
    {reply, ok, publish(maps:keys(State#state.ready), Followed)};
handle_call(await_answers, From, #state{waiting = Waiting} = State) ->
    {noreply, wake_waiters(State#state{waiting = [From | Waiting]})};
handle_call(child_changed, _From, State) ->
    {reply, ok, publish([], watch_child(State))}.


handle_cast(_, State) ->
    {noreply, State}.


handle_info({cluster_host, #{node := Node, member := Member}}, State) ->
    Members = set(Node, Member =/= nil, State#state.members),
    {noreply, publish([Node], set_unfit(Node, is_unfit(Member), State#state{members = Members}))};
%% These two also arrive for this node, when it gets or loses its name.
handle_info({nodeup, Node}, State) ->
    {noreply, publish([], ask(Node, State))};
handle_info({nodedown, Node}, #state{ready = Ready} = State) ->
    {noreply, publish([Node], stop_asking(Node, State#state{ready = maps:remove(Node, Ready)}))};
%% Other nodes send this message, so its form may not change.
handle_info({ask, Node}, State) ->
    {noreply, wake_waiters(ask(Node, State))};
handle_info({answer, Node, Pid, Answer}, #state{asking = Asking, ready = Ready} = State)
  when map_get(Node, Asking) =:= Pid ->
    Answer =:= booting andalso erlang:send_after(?BOOTING_MS, self(), {ask, Node}),
    Answered = State#state{asking = maps:remove(Node, Asking), ready = set_answer(Node, Answer, Ready)},
    {noreply, publish([Node], Answered)};
handle_info({'DOWN', Monitor, _, _, _}, #state{child = Monitor} = State) ->
    {noreply, publish([], watch_child(State))};
handle_info(_, State) ->
    {noreply, State}.


%% The term outlasts this process, so a node that is shutting down doesn't look like one without the option.
terminate(_Reason, _State) ->
    announce(false).


watch_child(#state{child = Earlier, server = Server} = State) ->
    Earlier =:= undefined orelse demonitor(Earlier, [flush]),
    Server =:= undefined orelse gen_server:cast(Server, child_changed),
    case whereis(?CHILD) of
        undefined -> State#state{child = undefined};
        Child -> State#state{child = monitor(process, Child)}
    end.


is_unfit(#{state := State}) when State =:= down; State =:= leaving -> true;
%% A member that has never been up stays `discovered`, whatever is wrong with it.
is_unfit(#{reason_code := Code}) -> lists:member(Code, [check_failed, unreachable, frozen]);
is_unfit(_) -> false.


set_unfit(Node, false, #state{unfit = Unfit} = State) when is_map_key(Node, Unfit) ->
    clear(Node, State);
set_unfit(Node, IsUnfit, #state{unfit = Unfit} = State) ->
    State#state{unfit = set(Node, IsUnfit, Unfit)}.


%% cluster-host also stops advising against a node when it forgets it, and a dead machine stays connected for a minute.
%% So only a new answer can bring a node back.
clear(Node, #state{unfit = Unfit, ready = Ready} = State) ->
    ask(Node, State#state{unfit = maps:remove(Node, Unfit), ready = maps:remove(Node, Ready)}).


%% Each question has its own process, because a paused node or a full connection would block this one.
ask(Node, State) ->
    #state{asking = Asking} = Stopped = stop_asking(Node, State),
    Server = self(),
    %% A call would connect a lost node again, and only cluster-host knows when that is safe.
    case lists:member(Node, nodes()) of
        true ->
            Pid = spawn_link(fun() -> Server ! {answer, Node, self(), answer(Node)} end),
            Stopped#state{asking = Asking#{Node => Pid}};
        false ->
            Stopped
    end.


stop_asking(Node, #state{asking = Asking} = State) ->
    case maps:take(Node, Asking) of
        {Pid, Rest} ->
            exit(Pid, kill),
            State#state{asking = Rest};
        error ->
            State
    end.


%% A member without an answer of its own is ready once it has booted. Before that, it may just not have started
%% `ClusterHost` yet. The boot is checked first, because the term can appear between the two calls.
%%
%% Outside a release, a node finishes booting before its applications start. If we connect that early, it counts as
%% ready until its `ClusterHost` has started.
answer(Node) ->
    case rpc:call(Node, init, get_status, []) of
        {badrpc, nodedown} ->
            false;
        Status ->
            case rpc:call(Node, persistent_term, get, [?ANSWER, none]) of
                IsReady when is_boolean(IsReady) -> IsReady;
                {badrpc, nodedown} -> false;
                _ -> answer_without_option(Status)
            end
    end.


answer_without_option({stopping, _}) -> false;
answer_without_option({starting, Progress}) when Progress =/= started -> booting;
answer_without_option(_) -> booted.


set_answer(Node, Answer, Ready) when Answer =:= true; Answer =:= booted -> Ready#{Node => Answer};
set_answer(Node, _, Ready) -> maps:remove(Node, Ready).


%% Looks at this node and at those that may have changed, and builds a new list only if one of them has.
publish(Candidates, #state{listed = Listed, unfit = Unfit, child = Child} = State) ->
    IsReady = Child =/= undefined andalso not is_map_key(node(), Unfit),
    Self =
        case IsReady of
            true -> [node()];
            false -> []
        end,
    Changed = [ Node || Node <- Candidates, is_ready(Node, State) =/= is_map_key(Node, Listed) ],
    Published =
        case Changed =:= [] andalso Self =:= State#state.listed_self of
            true -> State;
            false -> store(lists:foldl(fun relist/2, State#state{listed_self = Self}, Changed))
        end,
    announce(IsReady),
    wake_waiters(Published).


relist(Node, #state{listed = Listed} = State) ->
    State#state{listed = set(Node, is_ready(Node, State), Listed)}.


store(#state{listed = Listed, listed_self = Self, server = Server} = State) ->
    Nodes = lists:sort(Self ++ maps:keys(Listed)),
    ets:insert(?MODULE, {nodes, Nodes}),
    notify(Server, Nodes),
    State.


is_ready(Node, #state{ready = Ready, members = Members, unfit = Unfit}) ->
    case Ready of
        #{Node := true} -> not is_map_key(Node, Unfit);
        %% A shell or Livebook has booted too, so a node that can't speak for itself needs a source to vouch for it.
        #{Node := booted} -> is_map_key(Node, Members) andalso not is_map_key(Node, Unfit);
        #{} -> false
    end.


wake_waiters(#state{asking = Asking, waiting = Waiting} = State) when map_size(Asking) =:= 0 ->
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Waiting),
    State#state{waiting = []};
wake_waiters(State) ->
    State.


notify(undefined, _) -> ok;
notify(Server, Nodes) -> gen_server:cast(Server, {ready_changed, Nodes}).


%% The message carries no answer, so it doesn't matter in which order two of them arrive.
announce(IsReady) ->
    case persistent_term:get(?ANSWER, none) of
        IsReady ->
            ok;
        _ ->
            persistent_term:put(?ANSWER, IsReady),
            Tell = fun(Node) -> spawn(erlang, send, [{?MODULE, Node}, {ask, node()}, [noconnect]]) end,
            lists:foreach(Tell, nodes())
    end.


set(Node, true, Nodes) -> Nodes#{Node => true};
set(Node, false, Nodes) -> maps:remove(Node, Nodes).
