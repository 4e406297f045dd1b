//! The word lists of the classifier. They are English, like almost all tool names.

use std::collections::BTreeSet;
use std::sync::OnceLock;

/// Words, separated by spaces.
#[derive(Debug)]
pub(super) struct WordList {
    text: &'static str,
    words: OnceLock<BTreeSet<&'static str>>,
}

impl WordList {
    pub(super) fn has(&self, word: &str) -> bool {
        let words = self.words.get_or_init(|| self.text.split(' ').collect());
        words.contains(word)
    }

    /// Also finds the plural of a noun, and the third person of a verb.
    pub(super) fn has_noun(&self, word: &str) -> bool {
        let without = |ending| word.strip_suffix(ending);
        self.has(word)
            || ["s", "es"]
                .into_iter()
                .filter_map(without)
                .any(|stem| self.has(stem))
            || without("ies").is_some_and(|stem| self.has(&format!("{stem}y")))
    }
}

macro_rules! list {
    ($(#[$doc:meta])* $name:ident, $text:literal) => {
        $(#[$doc])*
        pub(super) static $name: &WordList = {
            static LIST: WordList = WordList {
                text: $text,
                words: OnceLock::new(),
            };
            &LIST
        };
    };
}

list!(
    /// Verbs that only read.
    READ_VERBS,
    "aggregate analyse analyze ask assert blame browse calculate cat check compare compute \
     count crawl dbsize describe detect diagnose diff discover download estimate exists explain \
     explore extract fetch filter find geocode get glob grep hexists hget hgetall hkeys hlen \
     hmget hscan hvals identify inspect is lindex lint list llen look lookup lrange ls measure \
     mget peek ping preview query read recommend render reports rerank retrieve scan scard \
     scrape search show simulate sismember smembers sscan stat strlen suggest summarise \
     summarize tail think trace translate troubleshoot ttl validate view wait whoami xinfo xlen \
     xrange zcard zrange zrank zscan zscore"
);
list!(
    /// Nouns that name a read if a name has no verb.
    READ_NOUNS,
    "analysis analytics audit balance changelog content context detail diagnostic direction \
     discussions distance doc documentation echo elevation fees forecast guidance guide health \
     help helper history info information insight instruction log map mapping matrix messages \
     metadata metric overview profile quote reader reflog requests research researcher rule \
     schema screenshot sequentialthinking snapshot stat statistic status summarizer summary \
     thinking timeline top transactions tree trend usage version weather"
);
list!(
    /// Verbs that change something, wherever they stand in a name.
    WRITE_VERBS,
    "accept acknowledge activate add adjust adopt allocate alter append apply approve assign \
     attach authenticate authorize ban change chmod chown click compose configure connect \
     consume copy cp create ddl deactivate decline decr decrement demote dequeue detach disable \
     disconnect dml drag drain duplicate edit emulate enable enqueue enroll exercise expire \
     fill finalize generate grant hmset hover hset import incr increment ingest init initialize \
     inject insert install invite join kick login logout lpush make manage mark migrate mkdir \
     modify move mset mutate mutation mute mv navigate notify patch pause prepend press promote \
     provision publish put rebase reboot rebuild receive recycle redeploy refresh regenerate \
     register reject reload remember rename renew reopen reorder replace rerun resize restart \
     restore resume retry revert rollback rotate rpush sadd save scale send setex start stop \
     store submit subscribe suspend sync toggle transform transition unapprove unarchive \
     unassign unban undo unfollow unlink unlock unmute unpin unpublish unregister unresolve \
     unstage unstar unsubscribe update upgrade upload upsert write xack xadd zadd"
);
list!(
    /// Verbs that change something, but are nouns after a verb that reads.
    WRITE_VERBS_OR_NOUNS,
    "archive backup block book branch build call charge checkout clean clone close comment \
     commit complete convert deploy dispatch draft email exec execute export flag follow fork \
     format forward index invoke label launch leave link lock mail merge open order pay pin \
     play post pull push react record refund release reply report reset resolve rollout run \
     schedule scroll select set share sort stage star stash swap switch tag trade transfer \
     trigger tweet type use verify vote watch"
);
list!(
    /// Verbs that delete, overwrite or end something.
    DESTROY,
    "cleanup clear decommission del delete deprovision deregister destroy discard drop erase \
     evict expunge flush flushall flushdb forget getdel hdel kill liquidate lpop lrem ltrim \
     nuke overwrite prune purge remove revoke rm rmdir rpop shutdown spop srem teardown \
     terminate trash truncate uninstall unset void wipe xdel xtrim zrem"
);
list!(
    /// Verbs that destroy in a tool that changes something.
    DESTROY_UNLESS_READ,
    "abort ban burn cancel clean drain empty expire force rebuild recycle replace reset restore \
     rollback"
);
list!(
    /// Two words that destroy.
    DESTROY_PAIRS,
    "close_account close_all close_position close_session put_object"
);
list!(
    /// Words for running what the caller writes.
    EXECUTE,
    "apex applescript bash cli cmd command cypher eval evaluate exec execute generic graphql \
     interpreter invoke javascript js migration osascript powershell python repl script sh \
     shell spawn sql sudo terminal zsh"
);
list!(
    /// Verbs that run something.
    RUN,
    "call deploy dispatch interact launch make rerun run start trigger"
);
list!(
    /// What such a verb runs.
    RUNNABLE,
    "api build cell code container function job lambda notebook pipeline process program query \
     statement task test tool worker workflow"
);
list!(
    /// Words that show that an argument is source code.
    CODE,
    "bash cypher evaluate execute executed javascript program python run script shell snippet \
     source sql typescript"
);
list!(
    /// Languages whose queries can change data.
    QUERY_LANGUAGES,
    "cypher graphql gremlin sparql sql"
);
list!(
    /// Verbs that send data to others.
    SEND,
    "broadcast feedback forward goto invite navigate notify publish push reply send share sms \
     tweet"
);
list!(
    /// What reaches others when it is created.
    SENT,
    "email gist invitation mail message notification post sms tweet webhook"
);
list!(
    /// Words that always mean money.
    MONEY,
    "bill billing buy charge deposit dispute donate donation invoice liquidate pay payment \
     payout payroll purchase refund reimburse reimbursement remittance sell topup wire withdraw \
     withdrawal"
);
list!(
    /// Words that mean money in a text about finance.
    MONEY_IN_CONTEXT,
    "booking bridge capture checkout cost coupon credit exercise expense fund journal mint \
     order position stake subscription swap token trade transaction transfer"
);
list!(
    /// Words of a text about finance.
    FINANCE,
    "accounting amount bank billed billing btc cent charge contract cost crypto currency \
     customer debit eth fee invoice ledger money nft payment price pricing purchase qty \
     quantity refund share sol stock symbol ticker trade trading usd wallet"
);
list!(
    /// Words for credentials.
    SECRET,
    "apikey cookie credential env keychain kubeconfig mnemonic passphrase password secret totp"
);
list!(
    /// Two words for credentials.
    SECRET_PAIRS,
    "access_key access_token api_key api_token auth_token connection_string deploy_token \
     environment_variable private_key publishable_key refresh_token secret_key service_variable \
     signing_key ssh_key vault_get vault_read vault_set vault_write"
);
list!(
    /// Words of tools that return web pages.
    WEB,
    "browser crawl internet navigate news playwright puppeteer scrape web webpage website"
);
list!(
    /// Words of tools that return only public data.
    PUBLIC,
    "brave crawl documentation duckduckgo exa firecrawl geocode internet maps news scrape \
     tavily timezone weather web wikipedia"
);
list!(
    /// What outsiders can write into.
    OUTSIDE_TEXT,
    "attachment block channel chat code comment commit content diff discussion doc document \
     documentation email event feedback file gmail inbox internet invite issue log mail merge \
     message news note page post pull readme record repository research review row screenshot \
     snapshot thread ticket transcript tweet url web webpage website"
);
list!(
    /// Two words that always mean money.
    MONEY_PAIRS,
    "cancel_order confirm_order create_order credit_note gift_card journal_entry manual_journal \
     modify_order place_order submit_order"
);
list!(
    /// What loses its work when it is stopped.
    STOPPABLE,
    "build cluster container database deployment execution instance job pipeline process run \
     server service session task vm workflow"
);
list!(
    /// Verbs that change something if they come before a word that reads, as in `cancel_query`.
    LEADING_VERBS,
    "abort archive block cancel clean close follow forward lock pin reset share star trigger \
     watch"
);
