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
    "aggregate analyse analyze ask assert autocomplete blame browse calculate cat check compare \
     compute count crawl dbsize decode describe detect diagnose diff discover download \
     enumerate estimate exists explain explore extract fetch filter find gather geocode get \
     glob grep hexists hget hgetall hkeys hlen hmget hscan hvals identify inspect introspect is \
     lindex lint list llen locate look lookup lrange ls measure mget peek ping poll preview \
     query read recommend render reports rerank retrieve sample scan scard scrape search show \
     simulate sismember smembers sscan stat strlen suggest summarise summarize tail think trace \
     translate troubleshoot ttl validate view visualise visualize wait whoami whois xinfo xlen \
     xrange zcard zrange zrank zscan zscore"
);
list!(
    /// Nouns that name a read if a name has no verb.
    READ_NOUNS,
    "about activity analysis analytics audit balance breakdown capability changelog content \
     context coverage detail diagnostic direction discussions distance doc documentation \
     earnings echo elevation explanation fees forecast guidance guide health healthcheck help \
     helper history info information insight instruction leaderboard lineage log map mapping \
     matrix messages metadata metric overview performance profile quote ranking reader \
     recommendation reflog requests research researcher rule schema screenshot sentiment \
     sequentialthinking snapshot stat statistic status suggestion summarizer summary thinking \
     timeline top transactions tree trend uptime usage utilisation utilization version weather"
);
list!(
    /// Verbs that change something, wherever they stand in a name.
    WRITE_VERBS,
    "abandon accept acknowledge activate add adjust adopt allocate alter amend append apply \
     approve assign associate attach authenticate authorize ban boot change chmod chown click \
     compose configure connect consume copy cordon cp create ddl deactivate decline decr \
     decrement delegate demote dequeue detach disable disassociate disconnect dismiss dml drag \
     drain duplicate edit elevate emulate enable enqueue enroll escalate exercise expire \
     failover fill finalize generate grant hmset hover hset ignore impersonate import incr \
     increment ingest init initialize initiate inject insert install invite join kick login \
     logout lpush make manage mark migrate mkdir modify move mset mutate mutation mute mv \
     navigate notify patch pause persist prepend press promote provision publish put rebase \
     reboot rebuild receive recycle redeploy redrive refresh regenerate register reindex reject \
     reload remediate remember rename renew reopen reorder repair replace republish rerun \
     reschedule resend resize restart restore resume retry revert revise rewrite rollback \
     rotate rpush sadd save scale send setex snooze start stop store submit subscribe suspend \
     sync toggle transform transition unapprove unarchive unassign unban uncordon undo unfollow \
     unlink unlock unmute unpause unpin unpublish unregister unresolve unshare unstage unstar \
     unsubscribe update upgrade upload upsert write xack xadd zadd"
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
    "annul anonymise anonymize cleanup clear decommission del delete deletion deprovision \
     deregister destroy disband discard dispose drop erase evict expunge flush flushall flushdb \
     forget getdel hdel kill liquidate lpop lrem ltrim nuke obliterate overwrite poweroff prune \
     purge reimage reinstall removal remove revoke rm rmdir rpop shred shutdown spop srem \
     teardown terminate trash truncate uninstall unset void wipe xdel xtrim zrem"
);
list!(
    /// Verbs that destroy in a tool that changes something.
    DESTROY_UNLESS_READ,
    "abandon abort ban burn cancel clean deallocate drain empty expire failover force halt \
     invalidate rebuild recreate recycle redact reinitialize replace reset restore retire \
     rewind rollback scrub"
);
list!(
    /// Two words that destroy.
    DESTROY_PAIRS,
    "close_all close_position logout_all logout_user power_off shut_down tear_down"
);
list!(
    /// Words for running what the caller writes.
    EXECUTE,
    "apex applescript bash cli cmd command cql cypher ddl deploy dml eval evaluate exec execute \
     generic graphql gremlin groovy interpreter invoke javascript js ksql lua migration \
     mutation osascript passthrough powershell python redeploy repl script sh shell spawn sql \
     sudo terminal zsh"
);
list!(
    /// Verbs that run something.
    RUN,
    "call deploy dispatch interact launch make rebuild rerun run start submit trigger"
);
list!(
    /// What such a verb runs.
    RUNNABLE,
    "action actor api automation build cell code container dag endpoint flow function job \
     lambda macro method notebook operation pipeline playbook procedure process program query \
     rpc runbook shortcut statement task test tool worker workflow"
);
list!(
    /// Words that show that an argument is source code.
    CODE,
    "bash cypher evaluate execute executed groovy java javascript js lua php program python \
     ruby run script shell snippet sql typescript"
);
list!(
    /// Languages whose queries can change data.
    QUERY_LANGUAGES,
    "aql cql cypher graphql gremlin ksql n1ql sparql sql surrealql"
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
    "bill billing borrow buy cashout charge chargeback deposit disburse disbursement dispute \
     donate donation invoice lend liquidate pay payment payout payroll provision purchase \
     redeem refund reimburse reimbursement remit remittance repay repayment sell topup unstake \
     wager wire withdraw withdrawal"
);
list!(
    /// Words that mean money in a text about finance.
    MONEY_IN_CONTEXT,
    "bet bid booking bridge budget capture checkout collateral cost coupon credit exercise \
     expense fund journal leverage liquidity loan margin mint order position renew renewal \
     reversal settle settlement stake subscription swap token trade transaction transfer"
);
list!(
    /// Words of a text about finance.
    FINANCE,
    "accounting amount bank billed billing blockchain btc cent charge contract cost crypto \
     currency customer debit eth ethereum eur fee gas invoice ledger merchant money nft paid \
     payment price pricing purchase qty quantity refund share sol solana stock symbol ticker \
     trade trading usd wallet"
);
list!(
    /// Words for credentials.
    SECRET,
    "apikey cookie credential dsn env jwt keychain kubeconfig mnemonic otp passphrase password \
     presigned secret totp"
);
list!(
    /// Two words for credentials.
    SECRET_PAIRS,
    "access_key access_token api_key api_token auth_token client_key connection_string \
     connection_uri deploy_token environment_variable oauth_token private_key publishable_key \
     recovery_code refresh_token sas_token secret_key seed_phrase service_variable signed_url \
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
    "app application build cluster container database deployment droplet execution guest \
     instance job machine node pipeline pod process query run sandbox server service session \
     stack task vm warehouse workflow"
);
list!(
    /// Verbs that change something if they come before a word that reads, as in `cancel_query`.
    LEADING_VERBS,
    "abort archive block cancel clean close follow forward lock pin reset share star trigger \
     watch"
);
list!(
    /// Adjectives that name a read if a name begins with one and has no verb.
    READ_ADJECTIVES,
    "available current historical latest recent trending"
);
list!(
    /// Verbs that are nouns after `get`, as in `get_import_errors`.
    NOUNS_AFTER_GET,
    "change click create delegate duplicate grant import install invite patch restore store \
     sync transition unsubscribe update upgrade upload"
);
list!(
    /// Verbs that change something if a description goes on with "a" or "an".
    CHANGES_WITH_OBJECT,
    "assign cancel disable enable initiate launch mark register restart schedule set start \
     trigger"
);
list!(
    /// How the name of an argument ends that holds something to run.
    PROGRAM_ARGUMENTS,
    "cloudinit cmd command commands dockerfile entrypoint keystrokes manifest playbook script \
     sql stdin userdata yaml"
);
list!(
    /// What happens to data, as in "will be deleted".
    LOSSES,
    "deleted destroyed dropped erased overwritten purged replaced terminated wiped"
);
list!(
    /// How the name of an argument ends that says where to save a download.
    PLACE_ARGUMENTS,
    "dest destination dir directory folder output"
);
list!(
    /// Words that show that a file is written at a path.
    SAVING,
    "save saved written"
);
list!(
    /// Words that show that nothing stays of what is replaced.
    WHOLES,
    "all content entire existing whole"
);
list!(
    /// Where typed text is run.
    TERMINALS,
    "console pane session shell terminal tty"
);
list!(
    /// Words for credentials, or for what holds them, at the end of a name.
    SECRET_IF_LAST,
    "environment token tokens variable variables"
);
list!(
    /// Verbs that define something.
    DEFINES,
    "add apply create define edit import manage modify patch put register schedule set submit \
     update upload upsert"
);
list!(
    /// What holds code that is run after it is defined.
    RUN_LATER,
    "cron cronjob daemonset deployment function job lambda pipeline playbook procedure runbook \
     udf workflow workload"
);
list!(
    /// What a provider bills from the time when it is created.
    BILLED,
    "addon cluster droplet gpu instance nodepool reservation vm vps warehouse"
);
list!(
    /// Two words for the same.
    BILLED_PAIRS,
    "create_server phone_number register_domain virtual_machine"
);
list!(
    /// What is replaced if it is written under a name that exists.
    OVERWRITTEN,
    "blob file object s3"
);
list!(
    /// What loses its state when it is closed.
    ENDED,
    "account client connection consumer process query session transaction tunnel"
);
