%% The Erlang nodes among the members, and their counts. Each change updates both, so that no question has to read all members.
-module(cluster_host_census).
-export([new/0, set/3, members/1, states/1, connected/1, connected_among/2]).
-export_type([census/0]).

-record(census, {
          %% By name, as cluster-host sends them.
          members = #{} :: #{binary() => map()},
          %% The number of members in each state.
          states = #{} :: #{binary() => non_neg_integer()},
          %% The number of members that count for `await_members`.
          connected = 0 :: non_neg_integer()
         }).

-opaque census() :: #census{}.


-spec new() -> census().
new() ->
    #census{}.


%% Adds or replaces a member. `nil` removes it.
-spec set(binary(), map() | nil, census()) -> census().
set(Name, Member, Census) ->
    Without = remove(Name, Census),
    case cluster_host_event:is_erlang(Member) of
        true -> count(Member, 1, Without#census{members = maps:put(Name, Member, Without#census.members)});
        false -> Without
    end.


remove(Name, Census) ->
    case maps:take(Name, Census#census.members) of
        {Member, Others} -> count(Member, -1, Census#census{members = Others});
        error -> Census
    end.


count(#{<<"state">> := State} = Member, Change, #census{states = States, connected = Connected} = Census) ->
    Counted = Census#census{states = States#{State => maps:get(State, States, 0) + Change}},
    case is_connected(Member) of
        true -> Counted#census{connected = Connected + Change};
        false -> Counted
    end.


-spec members(census()) -> [map()].
members(#census{members = Members}) ->
    maps:values(Members).


%% Returns the number of members in each state, and their total.
-spec states(census()) -> #{discovered | up | down | leaving | total => non_neg_integer()}.
states(#census{members = Members, states = States}) ->
    Counts = [ {State, maps:get(atom_to_binary(State, utf8), States, 0)} || State <- [discovered, up, down, leaving] ],
    maps:from_list([{total, map_size(Members)} | Counts]).


%% Returns how many members are connected, according to cluster-host.
-spec connected(census()) -> non_neg_integer().
connected(#census{connected = Connected}) ->
    Connected.


%% Like `connected/1`, but counts only these nodes.
-spec connected_among([node()], census()) -> non_neg_integer().
connected_among(Nodes, #census{members = Members}) ->
    IsConnected = fun(Node) -> is_connected(maps:get(atom_to_binary(Node, utf8), Members, nil)) end,
    length(lists:filter(IsConnected, Nodes)).


%% A node may wait for its peers before it becomes ready, so waiting for ready ones would block a cold start.
is_connected(#{<<"state">> := <<"up">>}) ->
    true;
is_connected(#{<<"reason_code">> := <<"check_failed">>, <<"self">> := IsSelf, <<"topologies">> := Topologies}) ->
    IsSelf orelse lists:any(fun(#{<<"connection">> := Connection}) -> Connection =:= <<"up">> end, Topologies);
is_connected(_) ->
    false.
