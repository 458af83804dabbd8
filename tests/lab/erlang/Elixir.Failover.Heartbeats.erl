%% A custom strategy for failover.py, shaped like those that announce themselves through a database. It sends a
%% heartbeat every 5 s, connects each node that it hears, and disconnects one that has been silent for 15 s.
-module('Elixir.Failover.Heartbeats').
-export([start_link/1, init/1, handle_info/2]).

-define(PORT, 7000).
-define(INTERVAL_MS, 5000).
-define(SILENCE_MS_MAX, 15000).

start_link([State]) ->
    gen_server:start_link(?MODULE, State, []).

init(State) ->
    {ok, Socket} = gen_udp:open(?PORT, [binary]),
    self() ! announce,
    {ok, State#{socket => Socket, heard => #{}}}.

handle_info(announce, #{socket := Socket, config := Config} = State) ->
    [gen_udp:send(Socket, Host, ?PORT, atom_to_binary(node())) || Host <- proplists:get_value(hosts, Config)],
    erlang:send_after(?INTERVAL_MS, self(), announce),
    {noreply, State};
handle_info({udp, _, _, _, Name}, #{heard := Heard, connect := Connect, list_nodes := List} = State) ->
    Node = binary_to_atom(Name),
    lists:member(Node, [node() | call(List, [])]) orelse call(Connect, [Node]),
    {noreply, State#{heard := Heard#{Node => erlang:start_timer(?SILENCE_MS_MAX, self(), Node)}}};
%% Only the timer of the last heartbeat counts.
handle_info({timeout, Timer, Node}, #{heard := Heard, disconnect := Disconnect, list_nodes := List} = State) when map_get(Node, Heard) =:= Timer ->
    io:format(user, "dropped ~s~n", [Node]),
    lists:member(Node, call(List, [])) andalso call(Disconnect, [Node]),
    {noreply, State};
handle_info(_, State) ->
    {noreply, State}.

call({Module, Function, Arguments}, More) ->
    apply(Module, Function, Arguments ++ More).
