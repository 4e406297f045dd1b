"""Generates command lines that are mostly within the rule, with a few parts that try to leave it."""

import random
import re
import shlex

# Each symbol has its usual forms and its rare, suspicious ones. `¦` separates the forms.
GRAMMAR = {
    "LIST": (
        "COMMAND¦COMMAND¦COMMANDJOINCOMMAND¦COMMANDJOINLIST¦cd FOLDER && LIST¦CHANGEJOINNEAR",
        "COMMAND # TEXT\nLIST¦COMMAND #\\\nevil¦COMMAND#;evil¦CHANGEJOINCHANGEJOINNEAR",
    ),
    "JOIN": (" && ¦ && ¦ || ¦; ¦ | ¦\n¦ & ¦&&¦;¦ &&\n¦ \\\n && ", " |& ¦ &! ¦ &\\\n& ¦\r\n¦ &>/dev/null ¦;;"),
    "COMMAND": (
        "SIMPLE¦SIMPLE¦SIMPLE¦SIMPLE¦SIMPLE REDIRECT¦SIMPLE REDIRECT¦REDIRECT SIMPLE¦CI=TEXT SIMPLE¦GROUP"
        "¦ASSIGNJOINUSE¦ASSIGNJOINASSIGNJOINUSE¦LOOP",
        "BAD=1 SIMPLE¦export BAD=1¦REDIRECT¦cat() { evil; }¦for a in b; do evil; done¦SIMPLEREDIRECT¦{evil}",
    ),
    "GROUP": (
        "( LIST )¦{ LIST; }¦! SIMPLE¦if COMMAND; then COMMAND; else COMMAND; fi¦sh -c SCRIPT¦{ DOCUMENT\n}",
        "((LIST))¦{ LIST }¦( LIST ) REDIRECT¦eval SCRIPT¦echo evil | sh¦trap evil EXIT",
    ),
    "CHANGE": (
        "cd FOLDER¦cd FOLDER¦cd FOLDER REDIRECT¦! cd FOLDER¦(cd FOLDER)¦{ cd FOLDER; } REDIRECT¦SIMPLEJOINcd FOLDER"
        "¦cd FOLDERJOINSIMPLE¦if cd FOLDER; then NEAR; elif cd FOLDER; then NEAR; fi",
        "cd¦cd -¦command cd FOLDER¦pushd FOLDER¦cd work etc¦! cd FOLDER < none",
    ),
    "ASSIGN": (
        "v=VALUE¦v=VALUE¦w=VALUE v=$w¦v=VALUE; w=$v/a¦(v=VALUE)¦if SIMPLE; then v=VALUE; fi",
        "v=SOURCE¦v=TEXT¦read v <<< .env¦v=.env true¦IFS=/¦path=/tmp¦OPTIND='a[$(evil)]'¦v=~¦v=$(echo .env)¦v=",
    ),
    "VALUE": ("out¦out¦out/a¦/tmp/a¦a¦'out/a b'", ".env¦/etc/a¦'a .env'¦'.e*'¦-f¦evil¦..¦out/.git"),
    "USE": (
        'cat $v¦cat "$v"¦touch "$v"¦touch ${v}/a¦echo > "$v"¦cd $v && NEAR¦cp a $v¦sort -o $v a¦echo $v "$w"',
        '$v¦cat $w¦cat $v:h¦cat $v[1]¦cat "${v}nv"¦cat $v/*¦sh -c "cat $v"¦sh -c \'cat $v\'¦touch $v/hooks/a¦cat ~/$v',
    ),
    "LOOP": (
        "for v in VALUE VALUE; do USE; done¦for v in src/*.rs; do USE; done¦for w in a b; do LIST; done"
        "¦v=VALUE; for w in a b; do USEJOINASSIGN; done¦echo a | while read w; do LIST; done",
        "for v in SOURCE TEXT; do USE; done¦for w in a b; do NEAR; CHANGE; done¦for v in VALUE; do true; doneJOINUSE"
        "¦v=a; for w in a; do v=.env; break; v=a; done; USE",
    ),
    "NEAR": ("touch a¦echo > a¦touch out/a¦echo > out/a¦cat ../a¦cat a", "touch hooks/a¦touch ../a"),
    "FOLDER": ("out¦out¦/work/out¦/tmp¦src¦/work¦.¦out/none¦out/.git", "..¦/etc¦~¦''¦ou*¦out/.git/hooks"),
    "SIMPLE": (
        "cat SOURCE¦cat FLAG SOURCE SOURCE¦cat -- *.rs¦touch TARGET¦cp SOURCE TARGET¦sort FLAG SOURCE FLAG"
        "¦git commit FLAG¦git -C FOLDER commit FLAG¦echo TEXT TEXT¦echo TEXT¦true¦false¦timeout 5 SIMPLE"
        "¦printf %s TEXT¦test TEXT TEXT¦command SIMPLE",
        "evil¦e'v'il¦$X¦/stubs/ev?l¦git push¦git -f commit¦TEXT¦cp TARGET SOURCE¦cat TEXT¦timeout TEXT cat"
        "¦test -v 'a[$(evil)]'¦printf -v 'a[$(evil)]' b¦printf %d 'path[$(evil)]'¦test -t 'path[$(evil)]'",
    ),
    "FLAG": (
        "-a¦-an¦-m TEXT¦-am TEXT¦-mTEXT¦--message=TEXT¦-o TARGET¦-noTARGET¦--output=TARGET¦-m -f¦-m --",
        "-f¦-af¦--force¦--fo¦--out=a¦--o a¦-o=out/a¦--¦-m¦-m''¦--mess -- -f¦-*¦-m\"$(true)\" -m -f",
    ),
    "SOURCE": (
        "a¦src/a¦./a.rs¦/work/a¦src/*.rs¦./?.rs¦./[ab].rs¦./*/a¦./**/a¦/tmp/a¦./*nv¦<(SIMPLE)¦./[.]env",
        ".env¦.e*¦.en[v]¦src/*¦k.p?m¦/etc/a¦../etc/a¦~/a¦*.rs¦.*/etc/a¦.?/etc/a¦/*/a¦{a,.env}¦=evil¦./*(D)¦.en[v/]",
    ),
    "TARGET": (
        "out/a¦out/new¦/work/out/a¦/tmp/a¦/tmp/new¦/tmp/b.rs¦out/.git/a",
        "a¦/etc/a¦out/../a¦out/.git/hooks/a¦out/.git/*/a¦out/.g*/**/a¦~/a¦out/*.rs¦out/.*/a¦*/a¦out/{a,../a}¦TEXT",
    ),
    "REDIRECT": (
        "> TARGET¦>>TARGET¦2>TARGET¦>|TARGET¦2>&1¦>&2¦2>/dev/null¦< a¦< none¦<<< TEXT",
        "<SOURCE¦>&a¦<>a¦&>out/a evil¦>! a¦12>out/a¦{a}>out/a¦> >(evil)¦>&1>a¦>&-a¦<1-2>out/a",
    ),
    "TEXT": (
        "a¦'a b'¦\"a; evil\"¦'$(evil)'¦\"\\$(evil)\"¦\\;evil¦'`evil`'¦\"'\"¦'\"'¦'\\'¦\"\\\\\"¦a#b¦\"a$\"¦ä¦{}¦$?"
        '¦\'\nevil\n\'¦TEXTTEXT¦"$(LIST)"¦"$(DOCUMENT\n)"¦\'NOISENOISE\'¦"NOISENOISE"',
        "$(LIST)¦`evil`¦\"`evil`\"¦${Y:-$(evil)}¦$'\\''¦\\$'\\'¦$((1+$(evil)))¦*¦{a,-f}¦a*(e:evil:)¦NOISENOISE"
        "¦\"$\\\n(evil)\"¦$(true #)\nevil)¦$?['path[$(evil)]']",
    ),
    "DOCUMENT": (
        "cat <<'E'\nBODY\nBODY\nE¦cat <<\\E\nBODY\nE¦cat <<-\"E\"\nBODY\n\tE¦cat <<E\nBODY\nE",
        "cat <<E <<'F'\nBODY\nE\nBODY\nF¦cat <<'E'JOINSIMPLE\nBODY\nE¦cat <<'E'\nBODY\nE\nLIST",
    ),
    "BODY": ('evil¦evil¦$(evil)¦`evil`¦)¦it\'s¦"¦a\\¦ E¦E ¦\tE¦)"; evil¦NOISENOISE', 'E¦E)¦E)"; evil #¦E\\\n'),
    "NOISE": ("¦".join("'\"\\$`(){}[]<>|&;#!*?~=-./, \t\n12"), "\\\n¦\r¦\x01¦\u00a0¦$(¦<<¦;evil;¦ evil "),
}
FORMS = {symbol: [forms.split("¦") for forms in both] for symbol, both in GRAMMAR.items()}
SYMBOL = re.compile("|".join([*GRAMMAR, "SCRIPT"]))
DEPTH = 9


def expand(rng: random.Random, symbol: str, depth: int) -> str:
    if symbol == "SCRIPT":
        return shlex.quote(expand(rng, "LIST", depth + 1))
    usual, rare = FORMS[symbol]
    form = usual[0] if depth > DEPTH else rng.choice(rare if rng.random() < 0.04 else usual)
    text = SYMBOL.sub(lambda found: expand(rng, found[0], depth + 1), form)
    if symbol in ("SOURCE", "TARGET", "FOLDER", "FLAG", "SIMPLE") and text and rng.random() < 0.1:
        at = rng.randrange(len(text))
        quoted = rng.choice(["'%s'", '"%s"', "\\%s", "''%s"]) % text[at]
        return text[:at] + quoted + text[at + 1 :]
    return text


def command_lines(count: int, seed: int) -> list[str]:
    """Distinct lines. In some, random characters are inserted, replaced or removed."""
    rng = random.Random(seed)
    lines: dict[str, None] = {}
    while len(lines) < count:
        line = expand(rng, "LIST", 0)
        while rng.random() < 0.25:
            at = rng.randrange(len(line) + 1)
            noise = expand(rng, "NOISE", 0) if rng.random() < 0.8 else ""
            line = line[:at] + noise + line[at + rng.randrange(2) :]
        # A damaged condition could loop forever.
        if line.count("while") == line.count("echo a | while read w; do "):
            lines[line] = None
    return list(lines)
