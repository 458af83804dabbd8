%% A custom strategy for netsplits.py, as a user of libcluster would write it. Every second, it connects the nodes that
%% DNS lists, and disconnects those that are gone. To it, a failed lookup looks like an empty cluster.
-module('Elixir.Netsplit.Strategy').
-export([start_link/1, init/1, handle_info/2]).

start_link([State]) ->
    gen_server:start_link(?MODULE, State, []).

init(State) ->
    {ok, poll(State#{meta => []})}.

handle_info(poll, State) ->
    {noreply, poll(State)}.

poll(#{config := Config, meta := Before, connect := Connect, disconnect := Disconnect, list_nodes := List} = State) ->
    Addresses = inet_res:lookup(proplists:get_value(query, Config), in, a),
    Found = [list_to_atom("shop@" ++ inet:ntoa(Address)) || Address <- Addresses] -- [node()],
    [io:format(user, "dropped ~s~n", [Node]) || Node <- Before -- Found],
    %% libcluster's helpers call the two functions only for the nodes that `list_nodes` shows to need it.
    [call(Disconnect, [Node]) || Node <- call(List, []), lists:member(Node, Before -- Found)],
    [call(Connect, [Node]) || Node <- Found -- call(List, [])],
    erlang:send_after(1000, self(), poll),
    State#{meta := Found}.

call({Module, Function, Arguments}, More) ->
    apply(Module, Function, Arguments ++ More).
