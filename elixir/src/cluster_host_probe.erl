%% Finds out whether a node runs, and why it refuses a connection. Neither makes a connection of the Erlang
%% distribution.
%%
%% The protocol is described at https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html.
-module(cluster_host_probe).
-export([probe/1, refusal/2]).
-export_type([result/0]).

-type address() :: {inet:ip_address(), inet:port_number()}.
%% `silent` means that the node may be paused. With `unknown`, the node uses a transport that cannot be
%% probed.
-type result() :: {answered, address()} | {silent | absent, Reason :: unicode:chardata()} | unknown.

%% Time limit of each step.
-define(TIMEOUT_MS, 2000).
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
        {not_registered, Names} -> {absent, [Name, " is not registered at epmd on ", Host | others(Names, Host)]};
        unreachable -> {absent, ["cannot connect to epmd on ", Host]};
        silent -> {silent, ["epmd on ", Host, " does not answer"]};
        unknown -> unknown
    end.

look_up(Name, Ip) ->
    case epmd(port_please, [Name, Ip]) of
        {port, Port, _Version} ->
            {port, Port};
        _ ->
            case epmd(names, [Ip]) of
                {ok, Names} -> {not_registered, [Other || {Other, _Port} <- Names]};
                _ -> unreachable
            end
    end.

%% Describes the unconnected nodes that epmd lists instead. A deployment can change a name, as on Fly.io.
others(Names, Host) ->
    Listed = [Name ++ "@" ++ Host || Name <- Names, io_lib:printable_unicode_list(Name)],
    case lists:sort(Listed -- lists:map(fun atom_to_list/1, nodes([this, connected]))) of
        [] -> [];
        Others -> ["; registered there: " | lists:join(", ", lists:sublist(Others, ?NAMES_MAX) ++ ["..." || length(Others) > ?NAMES_MAX])]
    end.

probe_port(Address) ->
    Closed = with_socket(Address, fun(Socket) ->
        _ = gen_tcp:shutdown(Socket, write),
        gen_tcp:recv(Socket, 0, ?TIMEOUT_MS)
    end),
    case Closed of
        {ok, {error, timeout}} -> {silent, ["no response from ", format(Address), "; the node may be paused"]};
        {ok, _} -> {answered, Address};
        {error, timeout} -> {silent, ["no response from ", format(Address), " while connecting"]};
        {error, Reason} -> {absent, ["cannot connect to ", format(Address), ": ", inet:format_error(Reason)]}
    end.

unresolvable(Host, Family) ->
    case {Family, inet:parse_ipv6strict_address(Host)} of
        {inet, {ok, _}} -> [Host, " is an IPv6 address, but this node uses IPv4; start all nodes with -proto_dist inet6_tcp"];
        {inet, _} -> ["cannot resolve ", Host, " to an IPv4 address"];
        {inet6, _} -> ["cannot resolve ", Host, " to an IPv6 address"]
    end.

%% Returns why a node that answers at this address is not connected.
-spec refusal(node(), address()) -> unicode:chardata().
refusal(Node, Address) ->
    Expected = atom_to_binary(Node, utf8),
    case transport() of
        {_, tls} ->
            [format(Address), " refuses this node; compare the node names, the certificates and the cookies, and read both logs"];
        {_, tcp} ->
            case with_socket(Address, fun ask_name/1) of
                {ok, {name, Expected}} -> "the node rejected this node; compare the cookies, and read its log";
                {ok, {name, Found}} -> [Found, " answers at ", format(Address), " instead; the strategy must report this name"];
                _ -> [format(Address), " refuses the handshake; the node may require TLS, or allow only some nodes"]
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

with_socket({Ip, Port}, Function) ->
    Options = application:get_env(kernel, inet_dist_connect_options, []) ++ [binary, {packet, 2}, {active, false}],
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
    {Caller, Tag} = {self(), make_ref()},
    Pid = spawn_link(fun() -> Caller ! {Tag, try Function() catch _:_ -> unknown end} end),
    receive
        {Tag, Result} -> Result
    after ?TIMEOUT_MS ->
        unlink(Pid),
        exit(Pid, kill),
        Late
    end.

format({Ip, Port}) when tuple_size(Ip) =:= 8 -> [$[, inet:ntoa(Ip), "]:", integer_to_list(Port)];
format({Ip, Port}) -> [inet:ntoa(Ip), $:, integer_to_list(Port)].
