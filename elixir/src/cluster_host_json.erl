%% The JSON of messages. Objects are maps with binary keys, and null is `nil`.
-module(cluster_host_json).
-export([encode/1, decode/1]).

-spec encode(term()) -> iodata().
%% Fails if the text is not valid JSON.
-spec decode(binary()) -> term().

-if(?OTP_RELEASE >= 27).

encode(Value) ->
    json:encode(Value, fun
        (nil, _) -> <<"null">>;
        (null, _) -> <<"\"null\"">>;
        (Other, Encode) -> json:encode_value(Other, Encode)
    end).

decode(Text) ->
    {Value, ok, <<>>} = json:decode(Text, ok, #{null => nil}),
    Value.

-else.

%% Earlier versions of OTP have no module `json`. This `decode` reads what cluster-host writes: no white space
%% between tokens, no fractions, and characters outside of ASCII unescaped.

encode(nil) -> <<"null">>;
encode(Value) when is_boolean(Value) -> atom_to_binary(Value, utf8);
encode(Value) when is_atom(Value) -> encode(atom_to_binary(Value, utf8));
encode(Value) when is_binary(Value) -> [$", [escape(Character) || <<Character>> <= Value], $"];
encode(Value) when is_integer(Value) -> integer_to_binary(Value);
encode(Value) when is_float(Value) -> io_lib:format("~p", [Value]);
encode(Value) when is_list(Value) -> [$[, lists:join($,, [encode(Item) || Item <- Value]), $]];
encode(Value) when is_map(Value) ->
    Pairs = [[encode(Key), $:, encode(Item)] || {Key, Item} <- maps:to_list(Value)],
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
value(<<$-, Rest/binary>>) ->
    {Number, More} = integer(Rest, 0),
    {-Number, More};
value(<<Digit, _/binary>> = Text) when Digit >= $0, Digit =< $9 -> integer(Text, 0).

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

integer(<<Digit, Rest/binary>>, Number) when Digit >= $0, Digit =< $9 -> integer(Rest, Number * 10 + Digit - $0);
integer(Rest, Number) -> {Number, Rest}.

-endif.
