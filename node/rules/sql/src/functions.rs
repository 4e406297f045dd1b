//! The built-in functions that every rule allows.
//!
//! None of them writes, locks, waits, runs SQL from a string, or reads files or users' tables.

use crate::dialect::SqlDialect;

/// The pragmas that only describe the schema.
pub(crate) const SCHEMA_PRAGMAS: [&str; 7] = [
    "foreign_key_list",
    "index_info",
    "index_list",
    "index_xinfo",
    "table_info",
    "table_list",
    "table_xinfo",
];

/// The pragmas that return a setting or a fact about the database. An argument would set some.
pub(crate) const VALUE_PRAGMAS: [&str; 16] = [
    "application_id",
    "auto_vacuum",
    "collation_list",
    "compile_options",
    "data_version",
    "database_list",
    "encoding",
    "foreign_keys",
    "freelist_count",
    "function_list",
    "journal_mode",
    "module_list",
    "page_count",
    "page_size",
    "schema_version",
    "user_version",
];

pub(crate) fn is_harmless(name: &str, dialect: SqlDialect) -> bool {
    let specific = match dialect {
        SqlDialect::Postgres => POSTGRES,
        SqlDialect::MySql => MYSQL,
        SqlDialect::Sqlite => SQLITE,
    };
    COMMON.binary_search(&name).is_ok() || specific.binary_search(&name).is_ok()
}

macro_rules! names {
    ($($name:ident)*) => { &[$(stringify!($name)),*] };
}

const COMMON: &[&str] = names! {
    abs acos asin atan atan2 avg ceil ceiling coalesce concat concat_ws cos count cume_dist date
    degrees dense_rank exp first_value floor format json_array json_object lag last_value lead
    length ln log log10 lower ltrim max min mod nth_value ntile nullif octet_length percent_rank pi
    pow power radians rank replace round row_number rtrim sign sin sqrt substr substring sum tan
    time trim upper
};

const POSTGRES: &[&str] = names! {
    acosh age any_value array_agg array_append array_cat array_dims array_fill array_length
    array_lower array_ndims array_position array_positions array_prepend array_remove array_replace
    array_to_json array_to_string array_upper ascii asinh atanh bit_and bit_count bit_length bit_or
    bit_xor bool_and bool_or btrim cardinality cbrt char_length character_length chr clock_timestamp
    col_description convert_from convert_to corr cosd cosh cot covar_pop covar_samp current_database
    current_schema current_schemas current_time current_timestamp date_add date_bin date_part
    date_subtract date_trunc daterange decode div encode enum_first enum_last enum_range every
    factorial family float4 float8 format_type gcd gen_random_uuid generate_series
    generate_subscripts get_bit get_byte greatest grouping has_column_privilege
    has_database_privilege has_schema_privilege has_table_privilege host initcap int4 int4range int8
    int8range isempty isfinite json_agg json_array_elements json_array_elements_text
    json_array_length json_build_array json_build_object json_each json_each_text json_exists
    json_extract_path json_extract_path_text json_object_agg json_object_keys json_populate_record
    json_populate_recordset json_query json_strip_nulls json_to_record json_to_recordset json_typeof
    json_value jsonb_agg jsonb_array_elements jsonb_array_elements_text jsonb_array_length
    jsonb_build_array jsonb_build_object jsonb_each jsonb_each_text jsonb_extract_path
    jsonb_extract_path_text jsonb_insert jsonb_object jsonb_object_agg jsonb_object_keys
    jsonb_path_exists jsonb_path_match jsonb_path_query jsonb_path_query_array
    jsonb_path_query_first jsonb_populate_record jsonb_populate_recordset jsonb_pretty jsonb_set
    jsonb_strip_nulls jsonb_to_record jsonb_to_recordset jsonb_typeof justify_days justify_hours
    justify_interval lcm least left localtime localtimestamp lower_inc lower_inf lpad make_date
    make_interval make_time make_timestamp make_timestamptz masklen md5 mode network normalize now
    num_nonnulls num_nulls numrange obj_description overlay percentile_cont percentile_disc
    pg_backend_pid pg_blocking_pids pg_column_size pg_database_size pg_encoding_to_char
    pg_get_constraintdef pg_get_expr pg_get_function_arguments pg_get_function_identity_arguments
    pg_get_function_result pg_get_indexdef pg_get_serial_sequence pg_get_triggerdef pg_get_userbyid
    pg_get_viewdef pg_indexes_size pg_is_in_recovery pg_postmaster_start_time pg_relation_size
    pg_size_bytes pg_size_pretty pg_table_is_visible pg_table_size pg_total_relation_size pg_typeof
    phraseto_tsquery plainto_tsquery point quote_ident quote_literal quote_nullable random range_agg
    range_merge regexp_count regexp_instr regexp_like regexp_match regexp_matches regexp_replace
    regexp_split_to_array regexp_split_to_table regexp_substr regr_avgx regr_avgy regr_count
    regr_intercept regr_r2 regr_slope regr_sxx regr_sxy regr_syy repeat reverse right row_to_json
    rpad scale setweight sha224 sha256 sha384 sha512 sind sinh split_part starts_with
    statement_timestamp stddev stddev_pop stddev_samp string_agg string_to_array string_to_table
    strpos tand tanh text timezone to_char to_date to_hex to_json to_jsonb to_number to_regclass
    to_regtype to_timestamp to_tsquery to_tsvector transaction_timestamp translate trim_array
    trim_scale trunc ts_headline ts_rank ts_rank_cd tsrange tstzrange unnest upper_inc upper_inf
    var_pop var_samp variance version websearch_to_tsquery width_bucket
};

const MYSQL: &[&str] = names! {
    adddate addtime any_value ascii bin bin_to_uuid bit_and bit_count bit_length bit_or bit_xor char
    char_length character_length charset collation conv convert_tz cot crc32 curdate current_date
    current_time current_timestamp current_user curtime database date_add date_format date_sub
    datediff day dayname dayofmonth dayofweek dayofyear elt field find_in_set from_base64 from_days
    from_unixtime greatest group_concat grouping hex hour if ifnull inet6_aton inet6_ntoa inet_aton
    inet_ntoa insert instr isnull json_arrayagg json_contains json_contains_path json_depth
    json_extract json_insert json_keys json_length json_merge_patch json_merge_preserve
    json_objectagg json_overlaps json_pretty json_quote json_remove json_replace json_search
    json_set json_type json_unquote json_valid json_value last_day lcase least left localtime
    localtimestamp locate log2 lpad makedate maketime md5 median microsecond mid minute month
    monthname now oct ord percentile_cont percentile_disc period_add period_diff quarter quote rand
    regexp_instr regexp_like regexp_replace regexp_substr repeat reverse right rpad schema
    sec_to_time second sha1 sha2 soundex space std stddev stddev_pop stddev_samp str_to_date strcmp
    subdate substring_index subtime sysdate time_format time_to_sec timediff timestamp timestampadd
    timestampdiff to_base64 to_days to_seconds truncate ucase unhex unix_timestamp user utc_date
    utc_time utc_timestamp uuid uuid_to_bin var_pop var_samp variance version week weekday
    weekofyear year yearweek
};

const SQLITE: &[&str] = names! {
    acosh asinh atanh bm25 changes char cosh datetime glob group_concat hex highlight if ifnull iif
    instr json json_array_length json_extract json_group_array json_group_object json_insert
    json_patch json_pretty json_quote json_remove json_replace json_set json_type json_valid jsonb
    jsonb_extract julianday last_insert_rowid like likelihood likely log2 median percentile
    percentile_cont percentile_disc printf quote random randomblob sinh snippet soundex
    sqlite_version strftime string_agg tanh timediff total trunc typeof unhex unicode unixepoch
    unlikely
};

#[cfg(test)]
mod tests {
    use super::{COMMON, MYSQL, POSTGRES, SQLITE};

    #[test]
    fn the_lists_are_sorted() {
        for list in [COMMON, POSTGRES, MYSQL, SQLITE] {
            assert!(list.is_sorted());
        }
    }
}
