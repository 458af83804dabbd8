%% Keeps services' endpoints in an ETS table, so that a lookup calls no process.
%%
%% The first lookup of a query asks cluster-host to watch it. The table belongs to the server `cluster_host`, and holds
%% `{Query, Result | pending}`.
%%
%% ETS copies whatever goes in or out, so a query's processes are in the server's process dictionary instead. `{callers, Query}`
%% lists those that wait for the first result, and `{watchers, Query}` maps each watcher to its subject.
-module(cluster_host_endpoints).

-export([lookup/3, watch/3]).
-export([ensure_table/0, handle_call/3, handle_message/1, handle_down/2, messages/0, next/1, expire/1]).
-export_type([service/0, option/0, result/0, endpoints/0, endpoint/0, event/0, query/0]).

-type service() :: unicode:chardata() | atom().
-type option() :: {tag, term()} |
                  {port, term()} |
                  {peers, boolean()} |
                  {attributes, map() | [{term(), term()}]} |
                  {prefer, term() | {term(), term()}}.
-type result() :: {ok, endpoints()} | {error, {unknown | invalid, binary()}}.
%% Both have the keys of the HTTP API.
-type endpoints() :: #{endpoints := [endpoint()], stale := boolean(), isolated := boolean(), incomplete := boolean()}.
-type endpoint() :: #{node := binary(), self := boolean(), address := binary(), attributes := #{binary() => binary()}}.
-type event() :: #{type := endpoints_changed, service := service(), options := [option()], result := result()}.
%% A service, and the names and values of the API's parameters.
-type query() :: {binary(), [[binary()]]}.
%% The arguments with which a process has called `watch/3`, for its events.
-type subject() :: #{service := service(), options := [option()]}.

%% Each query is watched until the server stops, so one that is built from a request must not fill the memory.
-define(QUERIES_MAX, 1024).
-define(ANSWER_MS,   5000).


-spec lookup(cluster_host:instance(), service(), [option()]) -> result().
lookup(Instance, Service, Options) ->
    Query = query(Service, Options),
    try ets:lookup_element(table(Instance), Query, 2) of
        pending -> call(Instance, Query);
        Result -> Result
    catch
        error:badarg -> call(Instance, Query)
    end.


-spec watch(cluster_host:instance(), service(), [option()]) -> reference().
watch(Instance, Service, Options) ->
    Query = query(Service, Options),
    Server = cluster_host_instance:server(Instance),
    Monitor = monitor(process, Server),
    ok = gen_server:call(Server, {endpoints, Query, #{service => Service, options => Options}}),
    Monitor.


%% Finding a named instance's server takes a call to its supervisor, so its table is remembered.
table(cluster_host) -> ?MODULE;
table(Instance) -> persistent_term:get({?MODULE, table, Instance}).


call(Instance, Query) ->
    try gen_server:call(cluster_host_instance:server(Instance), {endpoints, Query, nil}, ?ANSWER_MS) of
        {Table, Result} ->
            Instance =:= cluster_host orelse persistent_term:put({?MODULE, table, Instance}, Table),
            Result
    catch
        exit:{timeout, _} -> {error, {unknown, <<"cluster-host does not answer">>}}
    end.


query(_, Options) when not is_list(Options) ->
    error({invalid_query, <<"the options must be a list; a named instance takes a service and options">>});
query(Service, Options) ->
    {cluster_host_config:text(Service), lists:sort(lists:flatmap(fun parameters/1, Options))}.


parameters({_, nil}) ->
    [];
parameters({attributes, Attributes}) when is_map(Attributes) ->
    parameters({attributes, maps:to_list(Attributes)});
parameters({attributes, Attributes}) when is_list(Attributes) ->
    lists:map(fun(Pair) -> [<<"attribute">>, pair(Pair)] end, Attributes);
parameters({prefer, {_, _} = Pair}) ->
    [[<<"prefer">>, pair(Pair)]];
parameters({Name, Value}) when Name =:= tag; Name =:= port; Name =:= peers; Name =:= prefer ->
    [[atom_to_binary(Name, utf8), cluster_host_config:text(Value)]];
parameters(Option) ->
    Text = io_lib:format("~0tp is not an option; use tag, port, peers, attributes or prefer", [Option]),
    error({invalid_query, unicode:characters_to_binary(Text)}).


pair({Key, Value}) ->
    <<(cluster_host_config:text(Key))/binary, $=, (cluster_host_config:text(Value))/binary>>.


%% The server runs this function and the remaining ones.
-spec ensure_table() -> ok.
ensure_table() ->
    Name = table_name(),
    ets:whereis(Name) =:= undefined andalso ets:new(Name, [named_table, {read_concurrency, true}]),
    ok.


%% Returns the messages to send to cluster-host, and replies at once unless the caller has to wait for a first result.
%% `Absence` says why cluster-host can't answer, or is `nil`.
-spec handle_call({endpoints, query(), subject() | nil}, gen_server:from(), binary() | nil) -> [map()].
handle_call({endpoints, Query, Subject}, From, Absence) ->
    Table = own_table(),
    case {ets:member(Table, Query), has_room(Table, Query)} of
        {true, _} ->
            join(Table, Query, Subject, From),
            [];
        {false, true} ->
            ets:insert(Table, {Query, first_result(Absence)}),
            join(Table, Query, Subject, From),
            [message(Query)];
        {false, false} ->
            Text = <<"this node already watches ",
                     (integer_to_binary(?QUERIES_MAX))/binary,
                     " different queries; ask for the whole service, and filter the result yourself">>,
            answer(Table, Subject, From, {error, {invalid, Text}}),
            []
    end.


%% Queries for a whole service have room of their own, so that they still work once the others have used up theirs.
has_room(Table, {_, []}) -> ets:info(Table, size) < 2 * ?QUERIES_MAX;
has_room(Table, _) -> ets:info(Table, size) < ?QUERIES_MAX.


first_result(nil) -> pending;
first_result(Absence) -> {error, {unknown, Absence}}.


join(Table, Query, Subject, {Pid, _} = From) ->
    Subject =:= nil orelse add_watcher(Query, Pid, Subject),
    case {Subject, ets:lookup_element(Table, Query, 2)} of
        {nil, pending} -> put({callers, Query}, [From | callers(Query)]);
        {_, pending} -> gen_server:reply(From, ok);
        {_, Result} -> answer(Table, Subject, From, Result)
    end.


%% A process's new watch replaces its earlier one for the same query, even if it spells the options differently.
-spec add_watcher(query(), pid(), subject()) -> ok.
add_watcher(Query, Pid, Subject) ->
    Watchers = watchers(Query),
    is_map_key(Pid, Watchers) orelse monitor(process, Pid, [{tag, {watcher_ended, Query}}]),
    put({watchers, Query}, Watchers#{Pid => Subject}),
    ok.


%% A lookup gets the result as its reply, and a watcher as its first event.
-spec answer(ets:tid(), subject() | nil, gen_server:from(), result()) -> ok.
answer(Table, nil, From, Result) ->
    gen_server:reply(From, {Table, Result});
answer(_, Subject, {Pid, _} = From, Result) ->
    notify(Pid, Subject, Result),
    gen_server:reply(From, ok).


-spec handle_message(map()) -> ok.
handle_message(#{<<"service">> := Service, <<"parameters">> := Parameters} = Message) ->
    Table = own_table(),
    lists:foreach(fun(Row) -> store(Table, Row, result(Message)) end, ets:lookup(Table, {Service, Parameters})).


result(#{<<"list">> := #{<<"endpoints">> := Endpoints, <<"stale">> := IsStale, <<"isolated">> := IsIsolated} = List}) ->
    {ok, #{
           endpoints => lists:map(fun endpoint/1, Endpoints),
           stale => IsStale,
           isolated => IsIsolated,
           incomplete => maps:get(<<"incomplete">>, List, false)
          }};
result(#{<<"unknown">> := Text}) ->
    {error, {unknown, Text}};
result(#{<<"invalid">> := Text}) ->
    {error, {invalid, Text}}.


%% The name stays text, because most endpoints aren't Erlang nodes, and atoms are never freed.
endpoint(#{<<"node">> := Node, <<"self">> := IsSelf, <<"address">> := Address, <<"attributes">> := Attributes}) ->
    #{node => Node, self => IsSelf, address => Address, attributes => Attributes}.


store(_, {_, Result}, Result) ->
    ok;
store(Table, {Query, _}, Result) ->
    ets:insert(Table, {Query, Result}),
    lists:foreach(fun(From) -> answer(Table, nil, From, Result) end, callers(Query)),
    erase({callers, Query}),
    maps:foreach(fun(Pid, Subject) -> notify(Pid, Subject, Result) end, watchers(Query)).


notify(Pid, Subject, Result) ->
    Pid ! {cluster_host, Subject#{type => endpoints_changed, result => Result}}.


-spec handle_down(query(), pid()) -> ok.
handle_down(Query, Pid) ->
    put({watchers, Query}, maps:remove(Pid, watchers(Query))),
    ok.


-spec callers(query()) -> [gen_server:from()].
callers(Query) ->
    case get({callers, Query}) of
        undefined -> [];
        Callers -> Callers
    end.


-spec watchers(query()) -> #{pid() => subject()}.
watchers(Query) ->
    case get({watchers, Query}) of
        undefined -> #{};
        Watchers -> Watchers
    end.


%% Returns the messages that make cluster-host watch all queries, and send their current results.
-spec messages() -> [map()].
messages() ->
    [ message(Query) || [Query] <- ets:match(own_table(), {'$1', '_'}) ].


message({Service, Parameters}) ->
    #{type => watch, service => Service, parameters => Parameters, paced => true}.


%% Returns the message that asks for the result after this one. Until then, cluster-host holds back the query's changes,
%% so that lists that are already out of date don't pile up in the server's mailbox.
-spec next(map()) -> map().
next(#{<<"service">> := Service, <<"parameters">> := Parameters}) ->
    #{type => next, service => Service, parameters => Parameters}.


%% Marks the results as out of date, because cluster-host has stopped or doesn't answer.
-spec expire(binary()) -> ok.
expire(Absence) ->
    Table = own_table(),
    Expire = fun({Query, Result} = Row) -> store(Table, Row, expired(Query, Result, Absence)) end,
    lists:foreach(Expire, ets:tab2list(Table)).


expired(_, {error, {invalid, _}} = Invalid, _) ->
    Invalid;
expired({_, Parameters}, {ok, Endpoints}, Absence) ->
    %% The tag may be a role, and a former primary must not get requests.
    case [ Tag || [<<"tag">>, Tag] <- Parameters ] of
        [] -> {ok, Endpoints#{stale := true}};
        _ -> {error, {unknown, Absence}}
    end;
expired(_, _, Absence) ->
    {error, {unknown, Absence}}.


-spec own_table() -> ets:tid().
own_table() ->
    ets:whereis(table_name()).


-spec table_name() -> atom().
table_name() ->
    case process_info(self(), registered_name) of
        {registered_name, cluster_host} -> ?MODULE;
        {registered_name, Server} -> list_to_atom(atom_to_list(Server) ++ "_endpoints")
    end.
