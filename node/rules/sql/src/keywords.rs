//! The keywords of the supported constructs.
//!
//! `sqlparser` accepts much syntax of other databases in every dialect: it reads `SELECT top(1) a`
//! as a row limit, where these databases call a function. It recognises syntax by keywords, so
//! every word that is not listed here reaches it as a plain name.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use crate::dialect::SqlDialect;

macro_rules! is_one_of {
    ($keyword:expr; $($name:ident)*) => { matches!($keyword, $(Keyword::$name)|*) };
}

pub(crate) fn keyword_of(token: &Token) -> Keyword {
    if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword }
}

/// The keyword that the parser should see for an unquoted word.
pub(crate) fn keyword(word: &str, dialect: SqlDialect) -> Keyword {
    let keyword = keyword_of(&Token::make_keyword(word));
    match (dialect, keyword) {
        // The parser lacks some forms of these operators, or copies their left operand, which
        // takes quadratic time. Another operator with the same operands gives the same decision.
        (SqlDialect::Sqlite, Keyword::GLOB | Keyword::MATCH | Keyword::REGEXP) => Keyword::LIKE,
        (SqlDialect::MySql, Keyword::DIV | Keyword::MOD) => Keyword::XOR,
        (SqlDialect::Postgres | SqlDialect::Sqlite, _) if word.eq_ignore_ascii_case("isnull") => {
            Keyword::NOTNULL
        }
        _ if is_reserved(keyword) || is_common(keyword) || is_specific(keyword, dialect) => keyword,
        _ => Keyword::NoKeyword,
    }
}

/// Whether the keyword gives a statement its structure. The parser takes any keyword for a name if
/// nothing else fits, as in `SELECT 1 collate FROM t`, but the databases do not.
pub(crate) fn is_reserved(keyword: Keyword) -> bool {
    is_one_of! { keyword;
        AND AS CASE DISTINCT ELSE EXCEPT FOR FROM GROUP HAVING IN INTERSECT INTO JOIN
        LIMIT NOT ON OR ORDER RETURNING SELECT TABLE THEN UNION USING WHEN WHERE WITH
    }
}

fn is_common(keyword: Keyword) -> bool {
    is_one_of! { keyword;
        ALL ASC BETWEEN BY CAST COLLATE CROSS CURRENT DEFAULT DELETE DESC DOUBLE END ESCAPE EXISTS
        FALSE FIRST FOLLOWING INNER INSERT IS LAST LEFT LIKE NATURAL NULL NULLS OFFSET OUTER OVER
        PARTITION PRECEDING PRECISION RANGE RECURSIVE RIGHT ROW ROWS SET TRUE UNBOUNDED UPDATE
        VALUES WINDOW
    }
}

fn is_specific(keyword: Keyword, dialect: SqlDialect) -> bool {
    let is_standard = is_one_of! { keyword;
        ANY BOTH CHAR CHARACTER DATE DAY EXTRACT FETCH HOUR INTERVAL LATERAL LEADING LOCKED MINUTE
        MONTH NEXT NOWAIT OF ONLY POSITION ROLLUP SECOND SHARE SKIP SOME SUBSTRING TIES TIME
        TIMESTAMP TRAILING TRIM UNKNOWN WITHIN YEAR
    };
    match dialect {
        SqlDialect::Postgres | SqlDialect::MySql if is_standard => true,
        SqlDialect::Postgres => is_one_of! { keyword;
            ARRAY AT BERNOULLI CONFLICT CONSTRAINT CUBE DO FILTER FULL GROUPING GROUPS ILIKE MATCHED
            MATERIALIZED MERGE NOTHING NOTNULL ORDINALITY OVERLAPS OVERLAY PLACING REPEATABLE SETS
            SIMILAR SYSTEM TABLESAMPLE TO VARYING WITHOUT ZONE
        },
        SqlDialect::MySql => is_one_of! { keyword;
            AGAINST BINARY BOOLEAN COLUMNS CONVERT DUPLICATE EMPTY ERROR FORCE IGNORE INDEX INTEGER
            JSON_TABLE KEY LANGUAGE MATCH MEMBER MICROSECOND MODE ORDINALITY PATH QUARTER REGEXP
            RLIKE SEPARATOR SIGNED SQL_CALC_FOUND_ROWS SQL_NO_CACHE STRAIGHT_JOIN SUBSTR UNSIGNED
            USE WEEK XOR
        },
        SqlDialect::Sqlite => is_one_of! { keyword;
            ABORT CONFLICT DO FAIL FILTER FULL GROUPS IGNORE INDEXED MATERIALIZED NOTHING NOTNULL
            REPLACE ROLLBACK
        },
    }
}
