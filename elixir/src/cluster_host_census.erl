%% The Erlang nodes among the members, and their counts. Each change updates both, so that no question has to read all members.
-module(cluster_host_census).
-export([new/0, set/3, members/1, states/1]).
-export_type([census/0]).

-record(census, {
          %% By name, as cluster-host sends them.
          members = #{} :: #{binary() => map()},
          %% The number of members in each state.
          states = #{} :: #{binary() => non_neg_integer()}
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


count(#{<<"state">> := State}, Change, #census{states = States} = Census) ->
    Census#census{states = States#{State => maps:get(State, States, 0) + Change}}.


-spec members(census()) -> [map()].
members(#census{members = Members}) ->
    maps:values(Members).


%% Returns the number of members in each state, and their total.
-spec states(census()) -> #{discovered | up | down | leaving | total => non_neg_integer()}.
states(#census{members = Members, states = States}) ->
    Counts = [ {State, maps:get(atom_to_binary(State, utf8), States, 0)} || State <- [discovered, up, down, leaving] ],
    maps:from_list([{total, map_size(Members)} | Counts]).
