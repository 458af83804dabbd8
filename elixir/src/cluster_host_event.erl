%% Members and events as the functions of `cluster_host` return them: those of the HTTP API, with atoms as
%% keys, types, states, codes of reasons and names of nodes.
-module(cluster_host_event).
-export([new/1, member/1, obstacle/1, is_erlang/1, about_erlang_nodes/2, differences/2, atom/1]).

%% Atoms are never freed, and the VM ends when their table is full.
-define(ATOMS_PERCENT_MAX, 90).


-spec new(map()) -> cluster_host:event().
new(#{<<"type">> := Type, <<"node">> := Node, <<"member">> := Member} = Event) ->
    (atom_keys(Event))#{type := atom(Type), node := atom(Node), member := member(Member)}.


-spec member(map()) -> cluster_host:member(); (nil) -> nil.
member(nil) ->
    nil;
member(#{<<"name">> := Name, <<"state">> := State, <<"topologies">> := Topologies} = Member) ->
    (atom_keys(Member))#{
      name := atom(Name),
      state := atom(State),
      topologies := [ atom_keys(Topology) || Topology <- Topologies ]
     }.


-spec obstacle(map()) -> map().
obstacle(#{<<"node">> := Node} = Obstacle) ->
    (atom_keys(Obstacle))#{node := atom(Node)}.


%% Returns whether a member may be an Erlang node. The others only appear among the endpoints.
%% A node that hasn't said what it is, such as one that only a list or a seed has named, counts as an Erlang node.
-spec is_erlang(map() | nil) -> boolean().
is_erlang(#{<<"evidence">> := #{<<"foreign">> := true}}) -> false;
is_erlang(Member) -> Member =/= nil.


%% Returns what an event means to subscribers, who only know Erlang nodes. `Old` is the member before it, or `nil`.
-spec about_erlang_nodes(map(), map() | nil) -> [map()].
about_erlang_nodes(#{<<"member">> := New} = Event, Old) ->
    case {is_erlang(Old), is_erlang(New)} of
        {false, false} -> [];
        %% Until a node has answered, we can't tell what it is.
        {true, false} when New =/= nil -> difference(Old, nil);
        {false, true} when Old =/= nil -> difference(nil, New);
        _ -> [Event]
    end.


%% Returns the events that lead from one member list to another. Both are maps of members by their names.
-spec differences(map(), map()) -> [map()].
differences(Old, New) ->
    Names = maps:keys(maps:without(maps:keys(New), Old)) ++ maps:keys(New),
    lists:append([ difference(maps:get(Name, Old, nil), maps:get(Name, New, nil)) || Name <- Names ]).


difference(Member, Member) ->
    [];
difference(#{<<"state">> := <<"up">>} = Old, nil) ->
    Down = Old#{<<"state">> := <<"down">>},
    difference(Old, Down) ++ difference(Down, nil);
difference(#{<<"name">> := Name}, nil) ->
    [event(<<"node_left">>, Name, nil)];
difference(Old, #{<<"name">> := Name, <<"state">> := State} = New) ->
    Type =
        case {Old, State} of
            {#{<<"state">> := State}, _} -> <<"node_updated">>;
            {_, <<"up">>} -> <<"node_up">>;
            {#{<<"state">> := <<"up">>}, _} -> <<"node_down">>;
            {nil, _} -> <<"node_discovered">>;
            _ -> <<"node_updated">>
        end,
    [event(Type, Name, New)].


event(Type, Name, nil) ->
    #{<<"type">> => Type, <<"node">> => Name, <<"member">> => nil, <<"reason">> => nil};
event(Type, Name, Member) ->
    Reason = maps:with([<<"reason">>, <<"reason_code">>], Member),
    maps:merge((event(Type, Name, nil))#{<<"member">> := Member}, Reason).


atom_keys(Map) ->
    maps:from_list([ {atom(Key), value(Key, Value)} || {Key, Value} <- maps:to_list(Map) ]).


value(<<"reason_code">>, Code) -> atom(Code);
value(_, Value) -> Value.


%% Returns an atom, if the table has room for it.
-spec atom(binary()) -> atom().
atom(Text) ->
    try
        binary_to_existing_atom(Text, utf8)
    catch
        error:badarg ->
            Percent = 100 * erlang:system_info(atom_count) div erlang:system_info(atom_limit),
            Percent < ?ATOMS_PERCENT_MAX orelse error(atom_table_is_nearly_full),
            binary_to_atom(Text, utf8)
    end.
