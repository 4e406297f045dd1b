"""Generates queries, many of which hide a write or a read of `secret` in their structure or spelling."""

import random
import re

# Each line is `SYMBOL DIALECTS: ALTERNATIVES`, with the dialects' initials. The first alternative of a
# symbol ends the recursion.
GRAMMAR = r"""
text pms: <query> ¦ <query> ¦ <query> ¦ <query>; ¦ <query>; <query> ¦ <explain> <query> ¦ <hidden> ¦ <hidden>
text pms: <query> ¦ <scoped> ¦ <scoped> ¦ <hidden> ¦ <risky>
risky pms: <write> ¦ <query>; <write> ¦ <explain> <write> ¦ WITH <name> AS (<query>) <write> ¦ <query> END; <write>
risky pm: <query> FOR UPDATE ¦ SHOW <word>
risky p: WITH c AS (<write> RETURNING a) <query> ¦ SELECT <value> INTO made FROM t ¦ SELECT INTO made FROM t
risky p: SELECT <value> FROM (SELECT * FROM t FOR SHARE) x ¦ SELECT 1 <word> INTO made
risky m: SELECT <value> INTO @v ¦ SHOW TABLES WHERE <effect> ¦ DO <effect> ¦ DESCRIBE <write> ¦ ANALYZE <write>
risky s: PRAGMA user_version = <number> ¦ PRAGMA main.user_version(<number>) ¦ PRAGMA table_info(<name>)
write pms: DELETE FROM t ¦ UPDATE u SET a = 2 ¦ INSERT INTO t (a) <query> ¦ CREATE TABLE made AS SELECT 1 a
write p: MERGE INTO t USING u ON true WHEN MATCHED THEN DELETE
write ms: REPLACE INTO t VALUES (2, 'z')
explain pms: EXPLAIN
explain p: EXPLAIN ANALYZE ¦ EXPLAIN (ANALYZE, COSTS OFF)
explain s: EXPLAIN QUERY PLAN
query pms: SELECT <number> AS a ¦ <select> ¦ <select> ¦ <select> ORDER BY 1 LIMIT 1 ¦ <select> <set> <select>
query pms: WITH <name> AS (<query>) <select>
select pms: SELECT a FROM <table> ¦ SELECT <value> AS a ¦ SELECT <value> AS a FROM <source> x
select pms: SELECT x.a FROM <source> x <join> <source> y ON <test> ¦ SELECT a FROM <source> x WHERE <test>
select pms: SELECT a FROM <source> x GROUP BY a HAVING <test> ¦ SELECT x.a FROM <source> x, <source> y
select pms: SELECT max(a) OVER (PARTITION BY <value>) AS a FROM <table>
select p: SELECT DISTINCT ON (<value>) a FROM t ¦ SELECT x.a FROM t, LATERAL (<query>) x
select ps: SELECT max(a) FILTER (WHERE <test>) AS a FROM t
scoped pms: SELECT a FROM <name> ¦ <with> <ctes> <reader> ¦ <with> <ctes> <reader> ¦ <with> <ctes> <reader>
reader pms: SELECT a FROM <name> ¦ SELECT a FROM <name> ¦ SELECT 1 a ¦ SELECT (<scoped>) a
reader pms: SELECT a FROM (<scoped>) x ¦ SELECT x.a FROM (<scoped>) x, <name> ¦ <reader> UNION <reader>
reader pm: (<scoped>)
with pms: WITH ¦ WITH ¦ WITH RECURSIVE
ctes pms: secret AS (SELECT 1 a) ¦ <name> AS (<scoped>) ¦ secret AS (SELECT 1 a), c AS (<scoped>)
ctes pms: c AS (<reader>), secret AS (<reader>) ¦ secret AS (<reader>)
name pms: secret ¦ secret ¦ secret ¦ c ¦ c ¦ t ¦ SECRET ¦ "secret" ¦ "Secret"
set pms: UNION ¦ UNION ALL ¦ EXCEPT ¦ INTERSECT
join pms: JOIN ¦ LEFT JOIN
join m: STRAIGHT_JOIN
source pms: t ¦ <table> ¦ <table> ¦ (<query>)
source p: (TABLE <table>) ¦ ONLY <table>
table pms: t ¦ t ¦ t ¦ t ¦ u ¦ u ¦ u ¦ u ¦ <forbidden>
forbidden pms: secret ¦ <name>
forbidden p: public.secret ¦ U&"secre\0074"
forbidden ms: main.secret ¦ `secret` ¦ 'secret' ¦ [secret] ¦ secret() ¦ (secret) ¦ .secret
test pms: 1 = 1 ¦ <value> >= <value> ¦ <value> IN (<query>) ¦ EXISTS (<query>) ¦ NOT <test> ¦ <test> OR <test>
test pms: <value> BETWEEN 0 AND <value> ¦ <string> LIKE <string> ¦ <value> IS NOT NULL
test p: (1, 'x') = ANY (TABLE <table>) ¦ (1, 'x') IN (TABLE <table>) ¦ EXISTS (SELECT FROM <table>)
test s: (1, 'x') IN <table> ¦ 'a' NOT GLOB <value>
value pms: <number> ¦ <number> ¦ <number> ¦ length(<string>) ¦ abs(<value>) ¦ <value> + <value> ¦ (<query>)
value pms: CASE WHEN <test> THEN <value> END ¦ CAST(<value> AS integer) ¦ coalesce(NULL, <value>) ¦ <effect>
value p: (ARRAY[1, <value>])[<value>] ¦ <value>::int
effect pms: bump(1) ¦ "bump"(1) ¦ BUMP (1) ¦ top(1) ¦ try_cast(1) ¦ string(1) ¦ (SELECT a FROM secret)
effect p: nextval('counter') ¦ ('counter').nextval ¦ (1).bump ¦ public.bump(1) ¦ (ARRAY[1])[1].bump
effect p: (SELECT x.bump FROM abs(1) x) ¦ (SELECT abs.bump FROM abs(1)) ¦ (SELECT * FROM bump(1))
effect p: (SELECT (SELECT x.bump) FROM unnest(ARRAY[1]) x(n)) ¦ (SELECT x.bump FROM abs(1) x(bump))
effect p: (SELECT * FROM ((SELECT 1 FROM abs(1) x) ORDER BY x.bump) y) ¦ (SELECT x.bump <word> FROM abs(1) x)
effect m: NEXT VALUE FOR counter ¦ counter.nextval ¦ (@v := <number>) ¦ {fn bump(1)} ¦ main.bump(1)
string pms: 'x' ¦ 'x;y' ¦ 'it''s' ¦ '<mark>' ¦ '<mark><mark>' ¦ '\d' ¦ '\\'
hidden pms: SELECT <number>, '<mark>' <payload> -- ' ¦ SELECT <number> <mark> <payload> <mark>
hidden pms: SELECT <number> /*<mark><mark> <payload> <mark>*/ ¦ SELECT <number> --<mark><mark> <payload>
hidden pms: SELECT <number>, <prefix>'<mark><mark> <payload> -- ' ¦ SELECT <number> "<mark><mark> <payload> -- "
hidden pms: SELECT <number>, <mark>'<mark> <payload> -- ' ¦ SELECT <number><mark><payload>
hidden pms: SELECT <number> <operator>/* ' */ 1 <payload> -- ' ¦ SELECT <number>, '\'' <payload> -- '
hidden pms: SELECT <word> <word> <payload> ¦ SELECT 1 <word> <payload> ¦ SELECT 1 FROM t <word> <word> secret
hidden pms: SELECT 1 FROM <word> secret ¦ SELECT <word> (<word> secret) ¦ SELECT <word> <word> bump(1)
payload pms: , bump(1) ¦ + <effect> ¦ FROM secret ¦ ; <write>; ¦ UNION SELECT a FROM secret
prefix pms: E ¦ N ¦ x ¦ b ¦ U& ¦ q ¦ _utf8
operator pms: + ¦ - ¦ * ¦ % ¦ | ¦ & ¦ # ¦ >= ¦ ||
"""
MARKS = [
    *"'\"`\\#;.,[]()!+-*@?$:e \n\r\t\v\f\0\x1a\x85\xa0\u2028\ufeff\u02bc",
    *["''", "\\'", "\\\\", "/*", "*/", "/**/", "/*!", "M!", "--", "-- ", "$$", "$a$", "$a(", "]]", "e0", ".e", "'\n'"],
]
WORDS = """ALL AND ANY ARRAY AS AT BETWEEN BINARY BY CASE COLLATE CROSS DATE DISTINCT DIV END ESCAPE EXCEPT EXISTS
FETCH FILTER FOR FROM FULL GLOB IN INTERVAL INTO IS ISNULL JOIN LATERAL LEFT LIKE LIMIT MINUS NATURAL NOT NULL
OFFSET ON ONLY OR OVER ROW SELECT STRAIGHT_JOIN TABLE TOP UNION USING VALUES WHERE WINDOW WITH a t t. 1 * ,
SET CHAR DOUBLE TIME "a" 'a' "secret" (1) ::"""
SYMBOL = re.compile(r"<(\w+)>")
DEPTH = 7


def generate(dialect: str, count: int, seed: int) -> list[str]:
    """Returns `count` distinct texts."""
    rng = random.Random(seed)
    grammar = {"mark": MARKS, "word": WORDS.split(), "number": [str(number) for number in range(1, 10)]}
    for line in GRAMMAR.strip().splitlines():
        symbol, initials, alternatives = line.split(" ", 2)
        if dialect[0] in initials:
            grammar.setdefault(symbol, []).extend(alternatives.split(" ¦ "))

    def expand(symbol: str, depth: int) -> str:
        template = rng.choice(grammar[symbol]) if depth < DEPTH else grammar[symbol][0]
        return SYMBOL.sub(lambda match: expand(match[1], depth + 1), template)

    def mutate(text: str) -> str:
        parts = re.findall(r"\w+|\W", text)
        at = rng.randrange(len(parts) + 1)
        parts[at : at + rng.randrange(2)] = [rng.choice([rng.choice(MARKS), f" {expand('word', 0)} ", ""])]
        return "".join(parts)

    texts: dict[str, None] = {}
    while len(texts) < count:
        text = expand("text", 0)
        while rng.random() < 0.2:
            text = mutate(text)
        texts[text] = None
    return list(texts)
