%% Names the node that makes `global` close connections among the members.
%%
%% A *visitor* is a visible node that is no member, such as a remote shell. If it reaches only some members, it
%% reports the others as lost. `global` then disconnects them, and its own warnings do not name the visitor.
-module(cluster_host_visitors).
-export([log/2]).

-include_lib("kernel/include/logger.hrl").

%% `global` keeps each report for this time, with a timer.
-define(REPORT_KEPT_MS, 3600000).
%% A connection that ends later has another cause.
-define(REPORT_AGE_MS_MAX, 2000).
%% A node that answers later counts as a visitor.
-define(CALL_MS_MAX, 2000).


%% Logs the visitors that have just reported a loss of this node, or of the node whose connection has ended.
-spec log(node(), #{binary() => term()}) -> ok.
log(Node, Members) ->
    Format =
        "cluster-host: connection closed by global node=~ts visitor=~ts reason=\"the visitor is no member, and "
        "reaches only some nodes\" help=\"start it as a hidden node, with --hidden\"",
    IsVisitor = fun(Reporter) -> not is_map_key(atom_to_binary(Reporter, utf8), Members) end,
    Visitors = lists:filter(IsVisitor, reporters([Node, node()])),
    Metadata = #{node => atom_to_binary(Node, utf8)},
    Log = fun(Visitor) -> has_package(Visitor) orelse ?LOG_WARNING(Format, [Node, Visitor], Metadata) end,
    lists:foreach(fun(Visitor) -> spawn(fun() -> Log(Visitor) end) end, lists:usort(Visitors)).


%% A pod that is not ready is no member either, and rightly reports each node that stops.
has_package(Node) ->
    lists:member(Node, nodes()) andalso rpc:call(Node, erlang, module_loaded, [cluster_host], ?CALL_MS_MAX) =:= true.


%% No function returns the reports, so this reads a table of OTP 25 to 29. With another layout, nothing is logged.
reporters(Lost) ->
    try
        ReportsOf = fun(Node) -> ets:match(global_lost_connections, {{'$1', Node}, {'_', '_', '$2'}}) end,
        [ Reporter || [Reporter, Timer] <- lists:flatmap(ReportsOf, Lost), is_recent(erlang:read_timer(Timer)) ]
    catch
        error:badarg -> []
    end.


is_recent(Left) ->
    is_integer(Left) andalso ?REPORT_KEPT_MS - Left < ?REPORT_AGE_MS_MAX.
