%% Connects and disconnects nodes when cluster-host requests it.
%%
%% A node that resumes after a pause reports its lost connections, and `global` may then disconnect healthy nodes from
%% each other. So we connect a node only once it answers a probe, and has had `SETTLE_MS` for its reports. The sidecar's
%% `pauses.rs` does the same. Healthy nodes can still briefly lose connections in these cases:
%%
%% - The application sends to, calls or monitors a disconnected node, which makes Erlang connect at once. To prevent
%%   that, send only to nodes in `nodes()`, or set `disconnect_after`.
%% - Other code, such as libcluster, connects the nodes.
%% - The pause begins while `global` is exchanging names with a new node.
%% - The node resumes after some of its peers have timed it out, but before all have. That window lasts a quarter of
%%   `net_ticktime`.
%% - The node's network was paused along with it, as in a suspended virtual machine.
%% - The machines are so overloaded that opening or closing a connection takes seconds.
-module(cluster_host_connector).
-export([run/2, call/2, tag/1, function_name/3, prevents_partitions/0, is_long/1]).
-export_type([refusal/0]).

-include_lib("kernel/include/logger.hrl").

%% A node that answers at its port, but has refused the last `count` handshakes, as it does with a wrong cookie.
-type refusal() :: #{address := term(), count := pos_integer(), at := integer(), failure := failure()}.
-type failure() :: #{error := binary(), help => binary()}.

%% A node that continues after a pause finds its connections closed, and reports each loss to all nodes that
%% it is connected to. Over a new connection, these reports make `global` disconnect the healthy nodes from
%% each other. This is the time that the node has for its reports before it is connected.
-define(SETTLE_MS, 1000).
%% A node that answers a probe later may have continued during the probe.
-define(PROMPT_MS_MAX, 250).
%% Erlang logs an error for each refused handshake, and a wrong cookie or certificate doesn't fix itself. So after a
%% second refusal, handshakes are this far apart: a little more than dns_cluster's interval of 5 s. The first retry is
%% as quick as usual, because a node also refuses for a moment while it starts or stops.
-define(REFUSED_MS, 6000).
%% Functions that are known to use the Erlang distribution.
-define(DISTRIBUTION,
        [{net_kernel, connect_node, []}, {net_kernel, hidden_connect_node, []}, {'Elixir.Node', connect, []}]).


%% Carries out a request of cluster-host with the functions of its topology, and returns the result.
%%
%% `suspect => true` in a request to connect means that one of the two nodes may have been paused. The result
%% has this key if the node does not answer. Likewise, a `refusal` in a result belongs in the node's next request.
%% `is_guarded => true` means that the vote of `disconnect_after` decides about dead machines.
-spec run(map(), cluster_host_config:functions()) -> map().
run(Request, Functions) ->
    try
        operate(Request, Functions)
    catch
        Class:Reason:Stack -> #{error => failure(Class, Reason, Stack)}
    end.


operate(#{<<"type">> := <<"connect">>} = Request, #{source := Source} = Functions) ->
    case cluster_host_source:is_wanted(Source, node_name(Request)) of
        true -> operate(Request, maps:remove(source, Functions));
        false -> #{error => <<"its strategy is not asking for this node">>}
    end;
operate(#{<<"type">> := <<"connect">>} = Request, #{connect := Connect}) ->
    Node = node_name(Request),
    case lists:member(Connect, ?DISTRIBUTION) andalso not lists:member(Node, nodes(connected)) of
        true -> probe_and_connect(Node, Connect, Request);
        false -> connect(Node, Connect, unknown)
    end;
operate(#{<<"type">> := <<"disconnect">>}, #{disconnect := never}) ->
    #{retained => <<"like dns_cluster, the option `query` closes no connection">>};
operate(#{<<"type">> := <<"disconnect_if_dead">>} = Request, #{disconnect := Disconnect}) ->
    MayClose = Disconnect =/= never andalso not maps:get(is_guarded, Request, false),
    MayClose andalso disconnect_if_dead(node_name(Request), Disconnect),
    #{};
%% This request comes when the member is removed, by default 10 s after its source dropped it. Only the default function
%% is held back. Any other one, even `Node.disconnect/1`, is called although the node may still be running.
operate(#{<<"type">> := <<"disconnect">>} = Request, #{disconnect := Disconnect}) ->
    case Disconnect =:= {erlang, disconnect_node, []} andalso prevents_partitions() of
        true ->
            #{retained => <<"prevent_overlapping_partitions is on, so closing this connection would close others">>};
        false ->
            call(Disconnect, [node_name(Request)]),
            #{}
    end;
operate(#{<<"type">> := <<"list">>}, #{list_nodes := List}) ->
    #{nodes => call(List, [])};
operate(#{<<"type">> := <<"test_connections">>, <<"timeout_ms">> := Timeout}, _) ->
    cluster_host_guard:test(Timeout);
operate(#{<<"type">> := Type}, _) ->
    #{error => text("this version of the package cluster_host has no request ~ts", [Type])}.


%% `global` then has the other nodes close their connections to the node as well. That does no harm, since it's dead.
disconnect_if_dead(Node, Disconnect) ->
    case cluster_host_probe:is_machine_dead(Node) of
        true ->
            Format = "cluster-host: connection closed node=~ts "
                     "reason=\"its source has dropped it, and its machine does not answer\"",
            ?LOG_WARNING(Format, [Node], #{node => atom_to_binary(Node, utf8)}),
            close(Node, Disconnect);
        false ->
            ok
    end.


close(Node, {erlang, disconnect_node, []}) ->
    cluster_host_outage:close([Node]);
close(Node, Disconnect) ->
    call(Disconnect, [Node]).


probe_and_connect(Node, Connect, Request) ->
    IsSuspect = maps:get(suspect, Request, false),
    case timer:tc(cluster_host_probe, probe, [Node]) of
        {_, {silent, Failure}} ->
            (failed(Failure))#{suspect => true};
        {Microseconds, {answered, Address}} ->
            MayHaveContinued = IsSuspect orelse Microseconds > 1000 * ?PROMPT_MS_MAX,
            MayHaveContinued andalso prevents_partitions() andalso timer:sleep(?SETTLE_MS),
            connect_unless_refused(Node, Connect, Address, maps:get(refusal, Request, none));
        %% Erlang decides whether the node can be connected. The probe only explains a failure.
        {_, Probed} ->
            connect(Node, Connect, Probed)
    end.


%% A refusal from another address came from an earlier run of the node.
connect_unless_refused(Node, Connect, Address, #{address := Address, failure := Failure} = Refusal) ->
    #{count := Count, at := At} = Refusal,
    case Count > 1 andalso erlang:monotonic_time(millisecond) - At < ?REFUSED_MS of
        true -> Failure#{refusal => Refusal};
        false -> shake_hands(Node, Connect, Address, Count)
    end;
connect_unless_refused(Node, Connect, Address, _) ->
    shake_hands(Node, Connect, Address, 0).


shake_hands(Node, Connect, Address, Refusals) ->
    case connect(Node, Connect, {answered, Address}) of
        #{error := _} = Failure ->
            Now = erlang:monotonic_time(millisecond),
            Failure#{refusal => #{address => Address, count => Refusals + 1, at => Now, failure => Failure}};
        Result ->
            Result
    end.


connect(Node, {Module, Function, Arguments} = Connect, Probed) ->
    case {call(Connect, [Node]), Probed} of
        {true, _} -> #{};
        {false, _} when Probed =/= unknown -> failed(explain_failure(Node, Probed));
        {Other, _} ->
            Name = function_name(Module, Function, [Node | Arguments]),
            #{error => text("~ts returned ~ts", [Name, tag(Other)])}
    end.


node_name(#{<<"node">> := Node}) ->
    cluster_host_event:atom(Node).


%% Calls one of a topology's functions, with further arguments.
-spec call({module(), atom(), list()}, list()) -> term().
call({Module, Function, Arguments}, More) ->
    apply(Module, Function, Arguments ++ More).


%% Whether `global` would close further connections if one is closed.
-spec prevents_partitions() -> boolean().
prevents_partitions() ->
    Default = list_to_integer(erlang:system_info(otp_release)) >= 25,
    application:get_env(kernel, prevent_overlapping_partitions, Default) andalso
    application:get_env(kernel, connect_all, true).


%% Finds out why Erlang returned `false`.
-spec explain_failure(node(), cluster_host_probe:result()) -> cluster_host_probe:failure().
explain_failure(Node, Probed) ->
    case {is_long(Node) =:= is_long(node()), Probed} of
        {false, _} ->
            Reason = text("~ts has a short host name and the other node a long one, or the reverse", [node()]),
            {Reason, "start all nodes with --name"};
        {true, {absent, Failure}} ->
            Failure;
        {true, {answered, Address}} ->
            cluster_host_probe:refusal(Node, Address)
    end.


-spec failed(cluster_host_probe:failure()) -> failure().
failed({Reason, Help}) ->
    #{error => text("~ts", [Reason]), help => text("~ts", [Help])}.


%% Describes an exception. The arguments of functions are left out, because they can be secrets.
failure(error, undef, [{Module, Function, Arguments, _} | _]) ->
    text("the function ~ts does not exist", [function_name(Module, Function, Arguments)]);
failure(Class, Reason, [{Module, Function, Arguments, _} | _]) ->
    text("~ts failed: ~ts ~ts", [function_name(Module, Function, Arguments), Class, tag(Reason)]);
failure(Class, Reason, _) ->
    text("~ts ~ts", [Class, tag(Reason)]).


%% Returns the tag of a reason, or the name of an exception of Elixir. The rest can contain the arguments of a
%% function.
-spec tag(term()) -> binary().
tag(#{'__struct__' := Module}) when is_atom(Module) -> module_name(Module);
tag({error, Reason}) -> text("error ~ts", [tag(Reason)]);
tag(Tuple) when tuple_size(Tuple) > 0 -> tag(element(1, Tuple));
tag(Atom) when is_atom(Atom) -> atom_to_binary(Atom, utf8);
tag(_) -> <<"(value not shown)">>.


module_name(Module) ->
    case atom_to_binary(Module, utf8) of
        <<"Elixir.", Name/binary>> -> Name;
        Name -> Name
    end.


%% Returns a function's name as its own language writes it.
-spec function_name(module(), atom(), list() | arity()) -> binary().
function_name(Module, Function, Arguments) when is_list(Arguments) ->
    function_name(Module, Function, length(Arguments));
function_name(Module, Function, Arity) ->
    case atom_to_list(Module) of
        "Elixir." ++ Name -> text("~ts.~ts/~b", [Name, Function, Arity]);
        Name -> text("~ts:~ts/~b", [Name, Function, Arity])
    end.


%% Long host names have a dot, or are IPv6 addresses.
-spec is_long(node() | binary()) -> boolean().
is_long(Node) when is_atom(Node) ->
    is_long(atom_to_binary(Node, utf8));
is_long(Name) ->
    re:run(Name, "@.*[.:]", [{capture, none}]) =:= match.


text(Format, Arguments) ->
    unicode:characters_to_binary(io_lib:format(Format, Arguments)).
