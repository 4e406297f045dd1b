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
    pub(super) const fn new(text: &'static str) -> Self {
        Self { text, words: OnceLock::new() }
    }

    fn get(&self, word: &str) -> Option<&'static str> {
        let words = self.words.get_or_init(|| self.text.split(' ').collect());
        words.get(word).copied()
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.get(word).is_some()
    }

    /// The listed form of a word, which may have a plural or verb ending (`-s`, `-es`, `-ies`).
    pub(super) fn stem(&self, word: &str) -> Option<&'static str> {
        let mut forms = ["", "s", "es"].into_iter();
        forms
            .find_map(|ending| self.get(word.strip_suffix(ending)?))
            .or_else(|| self.get(&format!("{}y", word.strip_suffix("ies")?)))
    }

    pub(super) fn has_noun(&self, word: &str) -> bool {
        self.stem(word).is_some()
    }
}

macro_rules! list {
    ($(#[$doc:meta])* $name:ident, $text:literal) => {
        $(#[$doc])*
        pub(super) static $name: &$crate::classify::vocabulary::WordList = {
            use $crate::classify::vocabulary::WordList;
            static LIST: WordList = WordList::new($text);
            &LIST
        };
    };
}
pub(super) use list;

list!(
    /// Verbs that only read.
    READ_VERBS,
    "aggregate analyse analyze ask assert autocomplete blame browse calc calculate cat check \
     classify compare compute correlate count crawl dbsize decode describe detect diagnose diff \
     dig discover enumerate estimate examine exists explain explore extract fetch filter find \
     gather geocode get glob grep has head hexists hget hgetall hkeys hlen hmget hscan hvals \
     identify inspect introspect is lindex lint list llen locate look lookup lrange ls measure \
     mget nslookup observe parse peek ping plot poll preview ps query read reason recommend \
     render reports rerank retrieve sample scan scard scrape search show sismember smembers \
     sscan stat strlen suggest summarise summarize tail think trace traceroute translate \
     traverse troubleshoot ttl validate view visualise visualize wait whoami whois xinfo xlen \
     xrange zcard zrange zrank zscan zscore"
);
list!(
    /// Nouns that name a read if a name has no verb.
    READ_NOUNS,
    "about activity aging analysis analytics audit balance breakdown capability catalog \
     changelog content context coverage detail diagnostic digest direction discussions distance \
     doc documentation earnings echo elevation explanation fees forecast graph guidance guide \
     health healthcheck help helper history info information insight instruction lag leaderboard \
     lineage log map mapping matrix messages metadata metric overview performance profile quote \
     ranking reader recommendation reflog requests research researcher result rule schema \
     screenshot sentiment sequentialthinking snapshot stat statistic status suggestion \
     summarizer summary thinking timeline top total transactions tree trend uptime usage \
     utilisation utilization version weather"
);
list!(
    /// Verbs that change something, at any position in a name.
    WRITE_VERBS,
    "abandon accept ack acknowledge activate add adjudicate adjust adopt allocate allow \
     allowlist alter amend annotate append apply approve assign associate assume attach \
     authenticate authorise authorize autofix ban begin bind blacklist boost boot bootstrap bump \
     bypass cast change checkin chmod chown click compose compress configure confirm connect \
     consume copy cordon cp create crop curate customize ddl deactivate decline decr decrement \
     dedupe deduplicate delegate demote deny denylist deprecate deprioritize dequeue deselect \
     detach disable disassociate disconnect dislike dismiss dml downgrade downvote drag drain \
     duplicate edit elevate emit emulate enable encrypt endorse enforce enqueue enrol enroll \
     ensure enter escalate exclude exempt exercise expire extend failover fill finalize fix flip \
     forgive freeze fulfil fulfill generate grant hibernate hide highlight hmset hover hset \
     ignore impersonate import incr increment ingest init initialize initiate inject insert \
     install instantiate invite isolate join kick login logout lpush make manage mark migrate \
     mkdir moderate modify mount move mset mutate mutation mute mv nack navigate nominate notify \
     onboard override overrule paste patch pause permit persist populate postpone prepend press \
     prioritize promote provide provision publish put quarantine reactivate reassign rebalance \
     rebase reblog reboot rebuild receive reclassify reconcile reconfigure reconnect recover \
     recycle redeploy redirect redo redrive refile refill refresh refuse regenerate register \
     reindex reinstate reissue reject relaunch relink reload relocate remap remediate remember \
     remount rename renew renumber reopen reorder repair replace replay repost reprocess \
     republish requeue reroute rerun rescan reschedule resend reserve resize respawn respond \
     restack restart restore restrict resubmit resume resync retag retrain retry retweet \
     revalidate revert revise revive rewrite rollback rotate rpush rsvp sadd save scaffold scale \
     seal send setex setup shrink shuffle signup skip snooze spawn start stop store submit \
     subscribe supersede suppress suspend swipe sync tap throttle toggle touch train transform \
     transition tune turn unapprove unarchive unassign unban unbind unblock uncordon undo unflag \
     unfollow unfreeze unhide unlike unlink unlock unmark unmerge unmount unmute unpack unpause \
     unpin unpublish unregister unresolve unschedule unseal unshare unstage unstar unsubscribe \
     unsuspend untag unwatch unzip update upgrade upload upsert upvote vacuum waive wake \
     whitelist withhold write xack xadd zadd"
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
    "annul anonymise anonymize arrpop arrtrim blpop brpop cleanup clear decommission del delete \
     deleteall deletemany deleteone deletion deprovision deregister destroy disband discard \
     dispose drop dropindex erase evict expunge flush flushall flushdb forget getdel hdel kill \
     killall liquidate lmpop lpop lrem ltrim nuke obliterate overwrite pkill poweroff prune \
     purge reimage reinstall removal remove removeall revoke rm rmdir rmi rmtree rpop shred \
     shutdown sigkill spop srem teardown terminate trash truncate undeploy uninstall unprovision \
     unsend unset void wipe xdel xtrim zmpop zpopmax zpopmin zrem zremrangebyrank \
     zremrangebyscore"
);
list!(
    /// Verbs that destroy in a tool that changes something.
    DESTROY_UNLESS_READ,
    "abandon abort ban burn cancel clobber deallocate deauthorize delist demolish disenroll \
     dismantle dissolve drain eject eliminate eradicate expel failover halt hangup invalidate \
     logoff offboard reap rebuild recreate recycle redact reformat reinitialize repartition \
     rescind reset retire retract rewind rollback scrap scrub signout squash unenroll yank zap"
);
list!(
    /// Word pairs that mean destruction.
    DESTROY_PAIRS,
    "array_pop close_all close_position hang_up list_pop log_out logout_all logout_user pop_item \
     power_off queue_pop set_pop shut_down sign_out tear_down"
);
list!(
    /// Words for running caller-supplied code.
    EXECUTE,
    "apex applescript bash cli cmd command cql cypher ddl deploy dml eval evaluate exec execute \
     generic graphql gremlin groovy interpreter invoke javascript js ksql lua migration \
     mutation osascript passthrough powershell python redeploy repl script sh shell spawn sql \
     sudo terminal zsh"
);
list!(
    /// Verbs that run something.
    RUN,
    "call deploy dispatch execute interact invoke launch make rebuild rerun retrigger run start \
     submit trigger"
);
list!(
    /// Nouns for things that can be run.
    RUNNABLE,
    "action actor agent api automation binary build cell cli code collection command container \
     dag endpoint executable flow function image job kernel lambda macro method migration module \
     mutation notebook pipeline playbook plugin pod procedure process program query recipe \
     routine rpc runbook scenario script shortcut sim simulator skill snippet sql statement step \
     suite task test tool worker workflow"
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
     tweet upload"
);
list!(
    /// Nouns for things that reach others when they are created.
    SENT,
    "comment email gist invitation mail message notification post sms tweet webhook"
);
list!(
    /// Words that always mean money.
    MONEY,
    "bill billing borrow buy buygoods cashout charge chargeback cheque deposit disburse \
     disbursement dispute donate donation invoice lend liquidate microtransaction pay paybill \
     payment payout provision purchase recharge redeem refund reimburse reimbursement remit \
     remittance repay repayment sell topup unstake wager wire withdraw withdrawal"
);
list!(
    /// Words that mean money in a text about finance.
    MONEY_IN_CONTEXT,
    "adjustment allocate bet bid booking bridge budget capture cash checkout claim collateral \
     contribution cost coupon credit debit delegate earn exchange exercise expense fee fund hold \
     installment journal lease leverage liquidity loan mandate margin mint order payee payroll \
     position receipt renew renewal revenue reversal reward sale settle settlement spend split \
     stake subscription swap tip token trade trading transaction transfer unwrap wrap"
);
list!(
    /// Words of a text about finance.
    FINANCE,
    "accounting ach amount bank billed billing blockchain btc cent charge checkout coin contract \
     cost crypto currency customer debit defi dollar eth ethereum eur fee fiat fund futures gas \
     iban invoice lamport ledger merchant money nft paid payee payer payment price pricing \
     proration purchase qty quantity refund revenue sat satoshi share sol solana spend stock \
     symbol ticker trade trading trial trialing usd usdc usdt wallet wei"
);
list!(
    /// Words for credentials.
    SECRET,
    "apikey cookie credential dsn env jwt keychain keypair keystore kubeconfig mnemonic otp \
     passcode passphrase passwd password presigned secret totp"
);
list!(
    /// Word pairs for credentials.
    SECRET_PAIRS,
    "access_key access_token account_key admin_key api_key api_token app_key auth_token \
     backup_code bearer_token bot_token client_key connection_string connection_uri \
     connection_url deploy_key deploy_token encryption_key environment_variable id_token \
     license_key login_link magic_link master_key oauth_token personal_token private_key \
     publishable_key recovery_code redemption_code refresh_token sas_token secret_key \
     seed_phrase service_key service_variable session_token signed_url signing_key \
     signing_secret ssh_key stream_key vault_get vault_read vault_set vault_write webhook_secret"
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
    /// Nouns for a user's own things, whose loss concerns nobody else much.
    PERSONAL,
    "bookmark contact draft email event file mail meeting message note reminder task todo"
);
list!(
    /// Word pairs that always mean money.
    MONEY_PAIRS,
    "amend_order buy_order cancel_order confirm_order create_order credit_note edit_order \
     gift_card issue_card journal_entry limit_order manual_journal market_order modify_order \
     open_position order_cancel order_create order_place place_order purchase_order \
     replace_order sell_order send_money stop_loss submit_order take_profit top_up transfer_fund \
     virtual_card"
);
list!(
    /// Nouns for things that lose their work when they are stopped.
    STOPPABLE,
    "app application build cluster command container crawl database deployment droplet emulator \
     execution experiment guest instance job kernel machine node pipeline pod process program \
     query run sandbox script server service session simulator stack stream task training \
     transfer tunnel vm warehouse worker workflow"
);
list!(
    /// Verbs that change something if they come before a word that reads, as in `cancel_query`.
    LEADING_VERBS,
    "abort archive ban block bookmark cancel claim clean clip close compact complete exempt \
     favorite favourite flag follow forward hold like limit lock mirror optimize pin recompute \
     replicate reply reset seed set share sign silence split star switch tag trigger watch"
);
list!(
    /// Adjectives that name a read if a name begins with one and has no verb.
    READ_ADJECTIVES,
    "available current historical latest recent trending"
);
list!(
    /// Verbs that are nouns after `get`, as in `get_import_errors`.
    NOUNS_AFTER_GET,
    "change click create delegate duplicate fix grant import ingest install invite login mount \
     override patch provision replay restart restore resume retry rollback setup store sync \
     transform transition unsubscribe update upgrade upload"
);
list!(
    /// Verbs that change something if a description goes on with "a" or "an".
    CHANGES_WITH_OBJECT,
    "add apply assign attach cancel change claim copy disable enable import initiate kick launch \
     mark pause push put record register reply restart restore resume schedule set start stop \
     store trigger"
);
list!(
    /// Last words of the names of arguments that hold something to run.
    STDIO_ARGUMENTS,
    "additionalargs argv cliargs cloudinit cmd cmdline command commandargs commands dockerfile \
     entrypoint extraargs handlers hcl jsonnet keystrokes manifest playbook script scriptfile \
     scriptpath sourcecode sql stdin userdata yaml"
);
list!(
    /// Participles that describe data loss, as in "will be deleted".
    LOSSES,
    "deleted destroyed dropped erased overwritten purged replaced terminated wiped"
);
list!(
    /// Last words of the names of arguments that say where to save a download.
    PLACE_ARGUMENTS,
    "dest destination dir directory folder output"
);
list!(
    /// Words that show that a file is written at a path.
    SAVING,
    "save saved written"
);
list!(
    /// Nouns for places that run typed text.
    TERMINALS,
    "console pane process pty repl session shell stdin terminal tmux tty"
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
    /// Nouns for things that hold code which runs after they are defined.
    RUN_LATER,
    "automation breakpoint cron cronjob daemonset deployment function hook job lambda logpoint \
     pipeline playbook procedure resolver runbook runner sproc statefulset udf workflow workload"
);
list!(
    /// Words and word pairs for things that a provider bills from the time they are ordered.
    BILLED,
    "addon cluster create_server dedicated_host droplet flight gpu hotel instance license_seat \
     load_balancer machine node_pool nodepool phone_number register_domain reservation ride \
     shipment shipping_label virtual_machine vm vps warehouse"
);
list!(
    /// Nouns for things that are replaced when written under an existing name.
    OVERWRITTEN,
    "blob document file kv note object s3"
);
list!(
    /// Nouns for things that lose their state when they are closed.
    ENDED,
    "account address browser call card channel client connection consumer device domain group \
     instance ip kernel meeting number organization position process query room sandbox session \
     shell subscription team tenant terminal transaction tunnel user workspace"
);
list!(
    /// Verbs that replace what exists under the same name.
    OVERWRITES,
    "overwrite put save upload write"
);
list!(
    /// Verbs that stop something.
    STOPS,
    "interrupt signal stop"
);
list!(
    /// Verbs that end something.
    ENDS,
    "close deactivate disable end exit leave logout quit release suspend"
);
list!(
    /// Verbs that combine records, of which only one stays.
    COMBINES,
    "consolidate dedupe deduplicate merge"
);
list!(
    /// Nouns for records that are lost when they are combined.
    COMBINED,
    "account company contact customer duplicate entity lead organization people person profile \
     record ticket user"
);
list!(
    /// Verbs that type text.
    TYPES,
    "input interact keys paste send type write"
);
list!(
    /// Verbs that order something.
    ORDERS,
    "allocate book create launch order register rent reserve"
);
list!(
    /// Verbs that create something.
    CREATES,
    "add create new post"
);
list!(
    /// Words at the end of a name that are not its object.
    FILLERS,
    "async batch bulk many multiple sync tool v1 v2 v3"
);
list!(
    /// Words that end the object of a verb.
    AFTER_OBJECT,
    "about across after against and as at based before between but by e for from if in inside \
     into like of on onto optionally or over so such that then through to under using via when \
     where which while with within without"
);
list!(
    /// Word pairs for running caller-supplied code or requests.
    EXECUTE_PAIRS,
    "api_call api_request browser_agent browser_task browser_use call_operation computer_use \
     custom_request http_request make_request raw_query raw_request rest_call rest_request \
     run_operation run_request send_keys send_request stored_procedure submit_operation \
     web_agent"
);
list!(
    /// Services whose tools are about money.
    PAYMENT_SERVICES,
    "adyen alpaca binance braintree bybit chargebee coinbase kraken mollie mpesa paddle paypal \
     paystack plaid quickbooks razorpay recurly shopify square stripe xero"
);
list!(
    /// Words that destroy in a name, but are often harmless in a sentence.
    DESTROY_IN_NAME,
    "clean empty expire force logout replace restore revert trim undo unlink unregister"
);
list!(
    /// Verbs that put something else in the place of what exists.
    REPLACES,
    "empty replace restore"
);
list!(
    /// Words that show that a replacement is total.
    WHOLES,
    "all backup content entire existing snapshot trash whole"
);
list!(
    /// Verbs that run something, even in a sentence.
    EXECUTES,
    "eval evaluate exec execute invoke run"
);
list!(
    /// Verbs that can move money.
    MOVES,
    "bridge buy convert exchange fund place purchase redeem sell send swap transfer withdraw"
);
list!(
    /// Words and word pairs for tools that contact a host that the caller names.
    PROBES,
    "curl dig dns_lookup dns_query dns_resolve fetch nslookup ping port probe reachability ssl \
     tls traceroute whois"
);
list!(
    /// Verbs that clearly only read. If a name has none of them, more of the description's verbs
    /// count as changes.
    PLAIN_READ_VERBS,
    "count describe fetch find get list lookup query read retrieve search show view"
);
list!(
    /// Verbs of change that a description may also use to explain how a tool reads.
    HARMLESS_IN_TEXT,
    "accept adjust confirm connect generate import login make navigate persist provide start \
     unlike"
);
list!(
    /// Word pairs that only read.
    READ_PAIRS,
    "am_i connection_test test_auth test_connection test_connectivity"
);
list!(
    /// Words that mean money, unless the name has a word of [`TECHNICAL`].
    MONEY_UNLESS_TECHNICAL,
    "order orders subscription subscriptions transaction transactions transfer"
);
list!(
    /// Words that give `order`, `subscription` and `transaction` a meaning other than money.
    TECHNICAL,
    "attach attachment attribute begin bookmark call commit conversation db display event \
     execution feed file issue mail newsletter notification ownership playback pubsub queue repo \
     repository rollback sns sort sql step tab ticket topic webhook work z"
);
list!(
    /// Verbs whose `amount` argument is not money.
    GESTURES,
    "decr decrement drag incr increment scroll swipe zoom"
);
list!(
    /// Verbs that read a query without running it.
    INSPECTS,
    "analyse analyze check estimate explain format lint parse translate validate"
);
list!(
    /// Verbs that end whatever they name.
    STOPS_OR_CLOSES,
    "close end stop"
);
list!(
    /// Nouns for things that can be ended without a loss.
    HARMLESS_TO_END,
    "alert case codegen conversation date dialog discussion document file incident issue log \
     milestone monitoring page playback poll pr profiling record recording request tab thread \
     ticket time timer trace tracing tracking typing watch watching"
);
list!(
    /// Verbs that replace whatever they name.
    WRITES_OVER,
    "write"
);
list!(
    /// Words that show that a write adds data and replaces none.
    APPENDED,
    "comment event log lp message metric point preview validate"
);
list!(
    /// Verbs that run whatever they name.
    RUNS_ANYTHING,
    "run"
);
list!(
    /// Words with which `run` is a noun, or runs nothing that the caller writes.
    HARMLESS_TO_RUN,
    "add analysis audit cancel check complete create delete diagnostic forecast inference report \
     result scan search set simulation stop update upsert"
);
list!(
    /// Words that introduce the contents of a result.
    RETURNS,
    "contain contains decrypt decrypts expose exposes fetch fetches get gets include includes \
     including retrieve retrieves return returns reveal reveals"
);
list!(
    /// Words that stop a sentence from counting as a claim that a result has credentials.
    HIDDEN,
    "env environment excluded excluding hidden masked never no not omitted redacted require \
     required requires without"
);
list!(
    /// Words that end the description of a result's contents.
    AFTER_RESULT,
    "about against associated based by for from in of on that using via where while whose"
);
list!(
    /// Verbs that install something.
    INSTALLS,
    "install"
);
list!(
    /// Nouns for installable code.
    INSTALLED,
    "chart dependency extension helm library module npm package pip plugin"
);
list!(
    /// Word pairs that show that a tool's query is SQL.
    TABLE_CHANGES,
    "alter_table create_index create_table create_view"
);
list!(
    /// Words in the name of an argument that holds money.
    AMOUNTS,
    "amount btc cents eth eur gbp sats usd usdc"
);
