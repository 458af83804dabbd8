%% The JSON of messages. Objects are maps with binary keys, and null is `nil`.
-module(cluster_host_json).
-export([encode/1, decode/1]).


-spec encode(term()) -> iodata().
%% Fails if the text is not valid JSON.
-spec decode(binary()) -> term().

-if(?OTP_RELEASE >= 27).


encode(Value) ->
    json:encode(Value,
                fun(nil, _) -> <<"null">>;
                   (null, _) -> <<"\"null\"">>;
                   (Other, Encode) -> json:encode_value(Other, Encode)
                end).


decode(Text) ->
    {Value, ok, <<>>} = json:decode(Text, ok, #{null => nil}),
    Value.


-else.

%% Earlier versions of OTP have no module `json`. This `decode` reads what cluster-host writes: no white space
%% between tokens, and characters outside of ASCII unescaped.


encode(nil) -> <<"null">>;
encode(Value) when is_boolean(Value) -> atom_to_binary(Value, utf8);
encode(Value) when is_atom(Value) -> encode(atom_to_binary(Value, utf8));
encode(Value) when is_binary(Value) -> [$", [ escape(Character) || <<Character>> <= Value ], $"];
encode(Value) when is_integer(Value) -> integer_to_binary(Value);
encode(Value) when is_float(Value) -> io_lib:format("~p", [Value]);
encode(Value) when is_list(Value) -> [$[, lists:join($,, [ encode(Item) || Item <- Value ]), $]];
encode(Value) when is_map(Value) ->
    Pairs = [ [encode(Key), $:, encode(Item)] || {Key, Item} <- maps:to_list(Value) ],
    [${, lists:join($,, Pairs), $}].


escape($") -> <<"\\\"">>;
escape($\\) -> <<"\\\\">>;
escape(Character) when Character < 32 -> io_lib:format("\\u~4.16.0b", [Character]);
escape(Character) -> Character.


decode(Text) ->
    {Value, <<>>} = value(Text),
    Value.


value(<<"null", Rest/binary>>) -> {nil, Rest};
value(<<"true", Rest/binary>>) -> {true, Rest};
value(<<"false", Rest/binary>>) -> {false, Rest};
value(<<"[]", Rest/binary>>) -> {[], Rest};
value(<<"{}", Rest/binary>>) -> {#{}, Rest};
value(<<$[, Rest/binary>>) -> items(Rest, []);
value(<<${, Rest/binary>>) -> pairs(Rest, #{});
value(<<$", Rest/binary>>) -> string(Rest, <<>>);
value(Text) -> number(Text, <<>>).


items(Text, Items) ->
    case value(Text) of
        {Item, <<$,, Rest/binary>>} -> items(Rest, [Item | Items]);
        {Item, <<$], Rest/binary>>} -> {lists:reverse(Items, [Item]), Rest}
    end.


pairs(<<$", Text/binary>>, Pairs) ->
    {Key, <<$:, AfterKey/binary>>} = string(Text, <<>>),
    case value(AfterKey) of
        {Value, <<$,, Rest/binary>>} -> pairs(Rest, Pairs#{Key => Value});
        {Value, <<$}, Rest/binary>>} -> {Pairs#{Key => Value}, Rest}
    end.


string(<<$", Rest/binary>>, String) -> {String, Rest};
string(<<"\\u", Code:4/binary, Rest/binary>>, String) ->
    string(Rest, <<String/binary, (binary_to_integer(Code, 16))/utf8>>);
string(<<$\\, Character, Rest/binary>>, String) -> string(Rest, <<String/binary, (unescape(Character))>>);
string(<<Character, Rest/binary>>, String) -> string(Rest, <<String/binary, Character>>).


unescape($b) -> $\b;
unescape($f) -> $\f;
unescape($n) -> $\n;
unescape($r) -> $\r;
unescape($t) -> $\t;
unescape(Character) -> Character.


number(<<Character, Rest/binary>>, Number) when Character =/= $,, Character =/= $], Character =/= $} ->
    number(Rest, <<Number/binary, Character>>);
number(Rest, Number) ->
    case string:to_integer(Number) of
        {Integer, <<>>} -> {Integer, Rest};
        {_, <<$., _/binary>>} -> {binary_to_float(Number), Rest};
        %% Erlang requires a fraction before an exponent.
        {Integer, Exponent} -> {binary_to_float(<<(integer_to_binary(Integer))/binary, ".0", Exponent/binary>>), Rest}
    end.


-endif.
