%% Finds out whether a node runs, why it refuses a connection, and whether a connected node's machine is dead. None of
%% this makes a connection of the Erlang distribution.
%%
%% The protocol is described at https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html.
-module(cluster_host_probe).
-export([probe/1, refusal/2, is_machine_dead/1, is_machine_silent/2]).
-export_type([result/0, failure/0, ports/0]).

-include_lib("kernel/include/net_address.hrl").

-type address() :: {inet:ip_address(), inet:port_number()}.
%% Where a node's machine may show a sign of life: the other end of the connection, the port that all nodes listen at, and
%% epmd. The second is looked up only if it's needed, because a custom epmd module may ask a server.
-type ports() :: #{
                   peer := address(),
                   fixed := fun(() -> inet:port_number() | none | unknown),
                   epmd := inet:port_number()
                  }.
%% What is wrong, and how to fix it.
-type failure() :: {Reason :: unicode:chardata(), Help :: unicode:chardata()}.
%% `silent` means that the node may be paused. With `unknown`, the node uses a transport that cannot be
%% probed.
-type result() :: {answered, address()} | {silent | absent, failure()} | unknown.

%% Time limit of each step.
-define(TIMEOUT_MS, 2000).
%% How long a connected node has to answer before we try its machine too.
-define(PROMPT_MS_MAX, 250).
%% How long its machine has to answer. That covers one lost SYN, which TCP repeats after 1 s (RFC 6298, section 2.1).
-define(MACHINE_MS_MAX, 1250).
%% A check that takes this long proves nothing, because this node was paused.
-define(CHECK_MS_MAX, 2000).
%% A harmless request for a node's port. epmd logs an error if a connection sends none, or if it closes during an answer
%% that takes several writes, as the list of names does.
-define(EPMD_REQUEST, <<122, "cluster_host_probe">>).
%% From Linux's headers.
-define(IPPROTO_TCP,  6).
-define(TCP_QUICKACK, 12).
%% Limit of the names in a reason.
-define(NAMES_MAX, 6).
%% The capabilities that OTP 24 to 29 require, without the flag of a visible node.
-define(FLAGS, 16#407070F94).


%% Opens the port of a node, closes the sending side, and waits until the node closes too. The kernel accepts
%% connections for a paused node, but does not close them. The node logs nothing, with and without TLS.
-spec probe(node()) -> result().
probe(Node) ->
    [Name, Host] = string:split(atom_to_list(Node), "@"),
    case transport() of
        {Family, _} ->
            case within(fun() -> epmd(address_please, [Name, Host, Family]) end, unknown) of
                {ok, Ip} -> probe_registered(Name, Host, Ip);
                {ok, Ip, Port, _Version} -> probe_port({Ip, Port});
                {error, _} -> {absent, unresolvable(Host, Family)};
                _ -> unknown
            end;
        unknown ->
            unknown
    end.


probe_registered(Name, Host, Ip) ->
    case within(fun() -> look_up(Name, Ip) end, silent) of
        {port, Port} -> probe_port({Ip, Port});
        {not_registered, Names} ->
            Help = "start the node under that name, or have the strategy report the name that `node()` returns there",
            {absent, {[Name, " is not registered at epmd on ", Host | others(Names, Host)], Help}};
        unreachable -> {absent, {["cannot connect to epmd on ", Host], ["start the node, or ", allow_epmd(Host)]}};
        silent -> {silent, {["epmd on ", Host, " does not answer"], ["start the machine, or ", allow_epmd(Host)]}};
        unknown -> unknown
    end.


-spec allow_epmd(string()) -> unicode:chardata().
allow_epmd(Host) ->
    ["allow TCP port ", integer_to_list(epmd_port()), " on ", Host, ", and the node's own port"].


look_up(Name, Ip) ->
    case epmd(port_please, [Name, Ip]) of
        {port, Port, _Version} ->
            {port, Port};
        _ ->
            case epmd(names, [Ip]) of
                {ok, Names} -> {not_registered, [ Other || {Other, _Port} <- Names ]};
                _ -> unreachable
            end
    end.


%% Describes the unconnected nodes that epmd lists instead. A deployment can change a name, as on Fly.io.
others(Names, Host) ->
    Listed = [ Name ++ "@" ++ Host || Name <- Names, io_lib:printable_unicode_list(Name) ],
    case lists:sort(Listed -- lists:map(fun atom_to_list/1, nodes([this, connected]))) of
        [] -> [];
        Others -> ["; registered there: " | lists:join(", ", shortened(Others))]
    end.


shortened(Names) when length(Names) > ?NAMES_MAX -> lists:sublist(Names, ?NAMES_MAX) ++ ["..."];
shortened(Names) -> Names.


probe_port(Address) ->
    Closed = with_socket(Address,
                         fun(Socket) ->
                                 _ = gen_tcp:shutdown(Socket, write),
                                 gen_tcp:recv(Socket, 0, ?TIMEOUT_MS)
                         end),
    case Closed of
        {ok, {error, timeout}} ->
            Help = "check whether the node is frozen, swapping or writing a crash dump",
            {silent, {["no response from ", format(Address), "; the node may be paused"], Help}};
        {ok, _} -> {answered, Address};
        {error, timeout} ->
            {silent, {["no response from ", format(Address), " while connecting"], allow_port(Address)}};
        {error, Reason} ->
            Help = ["start the node, or ", allow_port(Address)],
            {absent, {["cannot connect to ", format(Address), ": ", inet:format_error(Reason)], Help}}
    end.


-spec allow_port(address()) -> unicode:chardata().
allow_port({_, Port}) ->
    ["allow TCP port ",
     integer_to_list(Port),
     " on its machine; to keep that port across restarts, set inet_dist_listen_min and inet_dist_listen_max"].


unresolvable(Host, Family) ->
    Help = ["add ", Host, " to DNS or to /etc/hosts, or use addresses in the nodes' names"],
    case {Family, inet:parse_ipv6strict_address(Host)} of
        {inet, {ok, _}} ->
            {[Host, " is an IPv6 address, but this node uses IPv4"], "start all nodes with -proto_dist inet6_tcp"};
        {inet, _} ->
            {["cannot resolve ", Host, " to an IPv4 address"], Help};
        {inet6, _} ->
            {["cannot resolve ", Host, " to an IPv6 address"], Help}
    end.


%% Returns why a node that answers at this address is not connected.
-spec refusal(node(), address()) -> failure().
refusal(Node, Address) ->
    Expected = atom_to_binary(Node, utf8),
    case transport() of
        {_, tls} ->
            Help = "compare the node names, the certificates and the cookies, and read both logs",
            {[format(Address), " refuses this node's name, certificate or cookie"], Help};
        {_, tcp} ->
            case with_socket(Address, fun ask_name/1) of
                {ok, {name, Expected}} ->
                    Help = "compare the cookies, and read its log",
                    {"the node rejected this node, most likely for its cookie", Help};
                {ok, {name, Found}} ->
                    {[Found, " answers at ", format(Address), " instead"], "have the strategy report that name"};
                _ ->
                    Help = "use TLS on both nodes or neither, and check whether it calls net_kernel:allow/1",
                    {[format(Address), " refuses the handshake"], Help}
            end
    end.


%% Begins a handshake, in which a node sends its name before the cookies are compared. The own name is always
%% the same, because the node stores each name indefinitely.
ask_name(Socket) ->
    Own = <<"probing-", (atom_to_binary(node(), utf8))/binary>>,
    _ = gen_tcp:send(Socket, <<$N, ?FLAGS:64, (_Creation = 4):32, (byte_size(Own)):16, Own/binary>>),
    case gen_tcp:recv(Socket, 0, ?TIMEOUT_MS) =:= {ok, <<"sok">>} andalso gen_tcp:recv(Socket, 0, ?TIMEOUT_MS) of
        {ok, <<$N, _Flags:64, _Challenge:32, _:32, Size:16, Name:Size/binary, _/binary>>} when Size =< 255 ->
            io_lib:printable_unicode_list(unicode:characters_to_list(Name)) andalso {name, Name};
        _ ->
            false
    end.


%% Returns whether neither a connected node nor its machine answers. If we can't tell, the machine counts as alive.
%%
%% A running node answers over the connection itself. For a paused one, its kernel still accepts or refuses new TCP
%% connections. `machine.rs` in the connector `erlang` does the same, and both are tested with its `cases.txt`.
%%
%% We can't tell if the distribution doesn't use TCP, or if a custom epmd module can't find the node's port. Such a
%% connection stays open until the tick times out.
-spec is_machine_dead(node()) -> boolean().
is_machine_dead(Node) ->
    Started = erlang:monotonic_time(millisecond),
    %% The connection's own address needs no name lookup, which fails for a node that DNS has dropped.
    case net_kernel:node_info(Node, address) of
        {ok, #net_address{address = {Ip, Port}, protocol = Protocol}} when Protocol =:= tcp; Protocol =:= tls ->
            Ping = fun() -> erpc:call(Node, erlang, node, []) end,
            Ports = #{peer => {Ip, Port}, fixed => fun() -> fixed_port(Node, Ip) end, epmd => epmd_port()},
            is_machine_silent(Ping, Ports) andalso erlang:monotonic_time(millisecond) - Started < ?CHECK_MS_MAX;
        _ ->
            false
    end.


%% Returns whether the ping doesn't end, and none of the ports answers.
%%
%% The peer's port is the node's own only if we opened the connection. And a paused node's backlog fills up, after which
%% its port looks dead. So we try epmd's port as well, where even a refusal is a sign of life.
-spec is_machine_silent(fun(() -> term()), ports()) -> boolean().
is_machine_silent(Ping, #{peer := {Ip, _} = Peer, fixed := FixedPort, epmd := EpmdPort}) ->
    Tag = make_ref(),
    Pinger = listen(Tag, fun() -> Ping(), true end),
    Attempts = [fun() -> answers(Peer) end,
                fun() -> answers_at_epmd({Ip, EpmdPort}) end,
                fun() -> answers_at_fixed_port(Ip, FixedPort()) end],
    IsSilent =
        case is_silent_for(?PROMPT_MS_MAX, Tag) of
            true ->
                lists:foreach(fun(Attempt) -> listen(Tag, Attempt) end, Attempts),
                is_silent_for(?MACHINE_MS_MAX, Tag);
            false ->
                false
        end,
    %% The attempts have their own time limits.
    unlink(Pinger),
    exit(Pinger, kill),
    IsSilent.


answers_at_epmd(Address) ->
    is_answer(with_socket(Address, fun(Socket) -> gen_tcp:send(Socket, ?EPMD_REQUEST) end)).


is_silent_for(Ms, Tag) ->
    receive
        {Tag, answered} -> false
    after
        Ms ->
            true
    end.


%% Runs a function in a process of its own, and tells the caller if it finds a sign of life, or fails. At normal
%% priority, a busy node could use up the time limit in its own run queue, and take a live machine for dead.
listen(Tag, Function) ->
    Caller = self(),
    Listen = fun() -> (try Function() catch _:_ -> true end) andalso (Caller ! {Tag, answered}) end,
    spawn_opt(Listen, [link, {priority, high}]).


%% If the port is unknown, we can't tell whether the machine is dead.
-spec answers_at_fixed_port(inet:ip_address(), inet:port_number() | none | unknown) -> boolean().
answers_at_fixed_port(_, none) -> false;
answers_at_fixed_port(_, unknown) -> true;
answers_at_fixed_port(Ip, Port) -> answers({Ip, Port}).


-spec fixed_port(node(), inet:ip_address()) -> inet:port_number() | none | unknown.
fixed_port(Node, Ip) ->
    [Name, Host] = string:split(atom_to_list(Node), "@"),
    case net_kernel:epmd_module() of
        erl_epmd ->
            case erl_epmd:listen_port_please(Name, Host) of
                {ok, 0} -> none;
                {ok, Port} -> Port
            end;
        _ ->
            case within(fun() -> custom_port(Name, Host, Ip) end, unknown, ?PROMPT_MS_MAX) of
                {port, Port} -> Port;
                _ -> unknown
            end
    end.


custom_port(Name, Host, Ip) ->
    Family =
        case tuple_size(Ip) of
            4 -> inet;
            8 -> inet6
        end,
    case epmd(address_please, [Name, Host, Family]) of
        {ok, _, Port, _Version} ->
            {port, Port};
        _ ->
            {port, Port, _Version} = epmd(port_please, [Name, Ip]),
            {port, Port}
    end.


%% `erl` passes ERL_EPMD_PORT on as this argument.
epmd_port() ->
    case init:get_argument(epmd_port) of
        {ok, [[Port | _] | _]} -> list_to_integer(Port);
        error -> 4369
    end.


%% Returns `false` if a new TCP connection times out, or has no route. On Linux, a reset replaces the last packet of the
%% handshake, so that our own checks don't fill a paused node's backlog.
answers(Address) ->
    DelayedAck =
        case os:type() of
            {unix, linux} -> [{raw, ?IPPROTO_TCP, ?TCP_QUICKACK, <<0:32>>}];
            _ -> []
        end,
    is_answer(with_socket(Address, [{linger, {true, 0}} | DelayedAck], fun(_) -> ok end)).


is_answer(Result) ->
    not lists:member(Result, [{error, timeout}, {error, ehostunreach}, {error, enetunreach}]).


with_socket(Address, Function) ->
    with_socket(Address, [], Function).


with_socket({Ip, Port}, More, Function) ->
    Configured = application:get_env(kernel, inet_dist_connect_options, []),
    Options = Configured ++ [binary, {packet, 2}, {active, false} | More],
    case gen_tcp:connect(Ip, Port, Options, ?TIMEOUT_MS) of
        {ok, Socket} ->
            Result = Function(Socket),
            gen_tcp:close(Socket),
            {ok, Result};
        Error ->
            Error
    end.


transport() ->
    case init:get_argument(proto_dist) of
        error -> {inet, tcp};
        {ok, [["inet_tcp"]]} -> {inet, tcp};
        {ok, [["inet6_tcp"]]} -> {inet6, tcp};
        {ok, [["inet_tls"]]} -> {inet, tls};
        {ok, [["inet6_tls"]]} -> {inet6, tls};
        _ -> unknown
    end.


%% Calls the module of `-epmd_module`. As in OTP, a function that it lacks is taken from `erl_epmd`.
epmd(Function, Arguments) ->
    Module = net_kernel:epmd_module(),
    case erlang:function_exported(Module, Function, length(Arguments)) of
        true -> apply(Module, Function, Arguments);
        false -> apply(erl_epmd, Function, Arguments)
    end.


%% Runs a function that has no time limit of its own. Returns `Late` after the limit, and `unknown` if the
%% function fails.
within(Function, Late) ->
    within(Function, Late, ?TIMEOUT_MS).


within(Function, Late, Timeout) ->
    {Caller, Tag} = {self(), make_ref()},
    Pid = spawn_link(fun() -> Caller ! {Tag, try Function() catch _:_ -> unknown end} end),
    receive
        {Tag, Result} -> Result
    after
        Timeout ->
            unlink(Pid),
            exit(Pid, kill),
            Late
    end.


format({Ip, Port}) when tuple_size(Ip) =:= 8 -> [$[, inet:ntoa(Ip), "]:", integer_to_list(Port)];
format({Ip, Port}) -> [inet:ntoa(Ip), $:, integer_to_list(Port)].
