//! The table of token formats. Policies depend on these lists, so new formats need a new detector
//! name.

use super::Alphabet::{self, Alnum, Base64, Digits, Dotted, Hex, Path, Upper, Url, Word};
use super::PrefixedFormat;

/// The formats of `secrets`, in addition to private keys and JSON Web Tokens.
pub(super) const FIRST_LIST: &[PrefixedFormat] = &[
    // AWS
    ("AKIA", Upper, 16),
    ("ASIA", Upper, 16),
    // GitHub
    ("ghp_", Alnum, 36),
    ("gho_", Alnum, 36),
    ("ghu_", Alnum, 36),
    ("ghs_", Alnum, 36),
    ("ghr_", Alnum, 36),
    ("ghs_#", Dotted, 36),
    ("github_pat_", Word, 50),
    // GitLab
    ("glpat-", Dotted, 20),
    // Google
    ("AIza", Url, 35),
    // OpenAI, Anthropic, OpenRouter, DeepSeek and others
    ("sk-", Url, 20),
    // Slack
    ("xoxa-", Url, 10),
    ("xoxb-", Url, 10),
    ("xoxe-", Url, 10),
    ("xoxo-", Url, 10),
    ("xoxp-", Url, 10),
    ("xoxr-", Url, 10),
    ("xoxs-", Url, 10),
    ("xoxe.xox?-", Url, 10),
    // Stripe
    ("sk_live_", Alnum, 16),
    ("rk_live_", Alnum, 16),
    // Tollbook
    ("tb?_", Word, 51),
];

/// The formats that `secrets_v2` adds.
pub(super) const SECOND_LIST: &[PrefixedFormat] = &[
    // 1Password
    ("ops_eyJ", Base64, 40),
    ("A3-", Url, 34),
    // Adafruit
    ("aio_", Alnum, 28),
    // Adobe
    ("p8e-", Url, 32),
    // age
    ("AGE-SECRET-KEY-", Url, 58),
    // Airtable
    ("pat", Dotted, 79),
    // Aiven
    ("AVNS_", Url, 16),
    // Alibaba and Tencent
    ("LTAI", Alnum, 12),
    ("AKID", Alnum, 32),
    // Apify
    ("apify_api_", Alnum, 30),
    // Atlassian
    ("ATATT", Base64, 40),
    ("ATCTT", Base64, 40),
    ("ATBB", Url, 24),
    ("BBDC-", Base64, 40),
    // AWS
    ("ABIA", Upper, 16),
    ("ACCA", Upper, 16),
    ("ABSK", Base64, 100),
    ("bedrock-api-key-", Base64, 28),
    ("IQoJb3JpZ2lu", Base64, 100),
    ("FwoGZXIvYXdz", Base64, 100),
    ("amzn.mws.", Url, 36),
    ("da2-", Alnum, 26),
    // Brevo
    ("xkeysib-", Url, 64),
    ("xsmtpsib-", Url, 64),
    // Buildkite
    ("bkua_", Dotted, 40),
    ("bkct_", Dotted, 40),
    ("bkaa_", Dotted, 40),
    // Cerebras
    ("csk-", Alnum, 40),
    // CircleCI
    ("CCIPAT_", Word, 40),
    ("CCIPRJ_", Word, 40),
    // ClickHouse
    ("4b1d", Alnum, 38),
    // ClickUp and Klaviyo
    ("pk_#", Word, 32),
    ("pk_", Hex, 34),
    // Clojars
    ("CLOJARS_", Alnum, 60),
    // Cloudflare
    ("cfut_", Alnum, 40),
    ("cfat_", Alnum, 40),
    ("cfk_", Alnum, 40),
    ("v1.0-", Url, 160),
    // Contentful
    ("CFPAT-", Url, 40),
    // crates.io
    ("cio", Alnum, 32),
    // Databricks
    ("dapi", Url, 32),
    ("dose", Hex, 32),
    // Datadog
    ("ddapp_", Url, 30),
    ("ddpat_", Url, 30),
    // Defined Networking
    ("dnkey-", Base64, 70),
    // Deno
    ("ddp_", Alnum, 36),
    ("ddo_", Alnum, 36),
    ("ddw_", Alnum, 36),
    // DigitalOcean
    ("do?_v1_", Alnum, 64),
    // Docker
    ("dckr_pat_", Url, 24),
    ("dckr_oat_", Url, 24),
    ("SWMTKN-1-", Url, 50),
    // Doppler
    ("dp.?t.", Dotted, 40),
    ("dp.sa.", Dotted, 40),
    ("dp.scim.", Dotted, 40),
    ("dp.audit.", Dotted, 40),
    // Dropbox
    ("sl.", Dotted, 130),
    // Duffel
    ("duffel_live_", Base64, 40),
    ("duffel_test_", Base64, 40),
    // Dynatrace
    ("dt0?##.", Dotted, 70),
    // E2B
    ("e2b_", Alnum, 40),
    // EasyPost
    ("EZAK", Alnum, 54),
    ("EZTK", Alnum, 54),
    // ElevenLabs, Stripe's test mode and others
    ("sk_", Url, 30),
    ("sk_test_", Alnum, 16),
    ("rk_test_", Alnum, 16),
    ("sk_prod_", Alnum, 16),
    ("rk_prod_", Alnum, 16),
    ("whsec_", Base64, 24),
    // Facebook and Square
    ("EAA", Alnum, 80),
    ("EAAA", Url, 56),
    ("sq0atp-", Url, 22),
    ("sq0csp-", Url, 40),
    // Figma
    ("fig?_", Url, 36),
    // Firecrawl
    ("fc-", Hex, 32),
    // Fireworks
    ("fw_", Alnum, 22),
    // Flutterwave
    ("FLWSECK-", Url, 32),
    ("FLWSECK_TEST-", Url, 12),
    // Fly.io
    ("fo1_", Url, 40),
    ("fm2_", Base64, 80),
    ("fm1?_", Base64, 80),
    // Frame.io
    ("fio-u-", Base64, 60),
    // GitHub
    ("ghs_", Dotted, 60),
    // GitLab
    ("glagent-", Dotted, 20),
    ("glcbt-", Dotted, 20),
    ("gldt-", Dotted, 20),
    ("glffct-", Dotted, 20),
    ("glft-", Dotted, 20),
    ("glimt-", Dotted, 20),
    ("gloas-", Dotted, 20),
    ("glptt-", Dotted, 20),
    ("glrt-", Dotted, 20),
    ("glrtr-", Dotted, 20),
    ("glsoat-", Dotted, 20),
    ("glwt-", Dotted, 20),
    ("GR1348941", Url, 20),
    // Google
    ("GOCSPX-", Url, 24),
    ("ya29.", Dotted, 30),
    ("1//0", Url, 40),
    ("AQ.A", Url, 40),
    // Grafana
    ("glc_", Base64, 32),
    ("glsa_", Word, 32),
    ("eyJrIjoi", Base64, 60),
    // Groq
    ("gsk_", Alnum, 48),
    // Harness
    ("pat.", Dotted, 66),
    ("sat.", Dotted, 66),
    // HashiCorp Vault
    ("hv?.", Dotted, 24),
    // Heroku
    ("HRKU-", Url, 36),
    // Honeycomb
    ("hc?ik_", Alnum, 50),
    // HubSpot
    ("pat-na#-", Url, 36),
    ("pat-eu#-", Url, 36),
    // Hugging Face
    ("hf_", Alnum, 30),
    ("api_org_", Alnum, 30),
    // Infracost
    ("ico-", Alnum, 32),
    // JFrog
    ("AKCp", Alnum, 60),
    ("cmVmd", Alnum, 56),
    // Jina
    ("jina_", Url, 50),
    // LangSmith
    ("lsv2_", Word, 36),
    // Linear
    ("lin_api_", Alnum, 36),
    ("lin_oauth_", Alnum, 36),
    // LlamaCloud
    ("llx-", Alnum, 40),
    // Mailgun and MailerSend
    ("key-", Hex, 32),
    ("mlsn.", Alnum, 60),
    // Mapbox
    ("sk.eyJ", Dotted, 40),
    ("pk.eyJ", Dotted, 40),
    ("tk.eyJ", Dotted, 40),
    // MongoDB Atlas
    ("mdb_sa_sk_", Url, 30),
    // Neon
    ("napi_", Alnum, 48),
    ("npg_", Alnum, 12),
    // Netlify
    ("nf?_", Alnum, 36),
    // New Relic
    ("NRAK-", Alnum, 27),
    ("NRII-", Url, 25),
    ("NRIQ-", Url, 25),
    ("NRAA-", Alnum, 27),
    ("NRJS-", Alnum, 19),
    // Notion
    ("ntn_", Alnum, 40),
    ("secret_", Alnum, 43),
    // npm, PyPI, RubyGems and NuGet
    ("npm_", Alnum, 36),
    ("pypi-Ag", Url, 50),
    ("rubygems_", Alnum, 48),
    ("oy2", Alnum, 43),
    // NVIDIA
    ("nvapi-", Url, 60),
    // Octopus Deploy
    ("API-", Upper, 26),
    // OpenShift
    ("sha256~", Url, 43),
    // Paddle
    ("pdl_live_apikey_", Word, 40),
    ("pdl_sdbx_apikey_", Word, 40),
    // Perplexity
    ("pplx-", Alnum, 40),
    // Pinecone
    ("pcsk_", Word, 50),
    // Plaid
    ("access-production-", Url, 36),
    ("access-development-", Url, 36),
    ("access-sandbox-", Url, 36),
    // PlanetScale
    ("pscale_", Dotted, 35),
    // PostHog
    ("phx_", Word, 40),
    ("phs_", Word, 40),
    // Postman
    ("PMAK-", Url, 50),
    ("PMAT-", Alnum, 26),
    // Prefect
    ("pnu_", Alnum, 36),
    ("pnb_", Alnum, 36),
    // Private keys in base64, as Kubernetes stores them
    ("LS0tLS1CRUdJTiBQUklWQVRFIEtF", Base64, 60),
    ("LS0tLS1CRUdJTiBSU0EgUFJJVkFU", Base64, 60),
    ("LS0tLS1CRUdJTiBFQyBQUklWQVRF", Base64, 60),
    ("LS0tLS1CRUdJTiBPUEVOU1NIIFBS", Base64, 60),
    ("LS0tLS1CRUdJTiBFTkNSWVBURUQg", Base64, 60),
    // Pulumi
    ("pul-", Alnum, 40),
    // ReadMe
    ("rdme_", Alnum, 60),
    // Render
    ("rnd_", Alnum, 24),
    // Replicate
    ("r8_", Url, 36),
    // Resend
    ("re_", Word, 32),
    // Rootly
    ("rootly_", Alnum, 60),
    // RunPod
    ("rpa_", Alnum, 40),
    // Salesforce
    ("5Aep861", Dotted, 60),
    // Scalingo
    ("tk-us-", Url, 48),
    // SendGrid
    ("SG.", Dotted, 60),
    // Sentry
    ("sntrys_", Base64, 60),
    ("sntry?_", Alnum, 60),
    // SettleMint
    ("sm_?at_", Alnum, 16),
    // Shippo
    ("shippo_live_", Alnum, 40),
    ("shippo_test_", Alnum, 40),
    // Shopify
    ("shpat_", Alnum, 32),
    ("shpca_", Alnum, 32),
    ("shppa_", Alnum, 32),
    ("shpss_", Alnum, 32),
    // Slack
    ("xapp-#", Url, 20),
    ("xoxc-", Url, 20),
    ("xoxd-", Base64, 20),
    ("xwfp-", Url, 20),
    // Snyk
    ("snyk_?at.", Dotted, 30),
    // SonarQube
    ("sq?_", Alnum, 40),
    ("sqco_", Alnum, 50),
    // Sourcegraph
    ("sgp_", Word, 40),
    ("sgd_", Alnum, 60),
    ("slk_", Alnum, 60),
    // Supabase
    ("sbp_", Word, 40),
    ("sb_secret_", Url, 22),
    // Tailscale
    ("tskey-", Url, 24),
    // Tavily
    ("tvly-", Url, 30),
    // Together
    ("tgp_v1_", Url, 40),
    // Twilio
    ("SK", Hex, 32),
    // Typeform
    ("tfp_", Dotted, 40),
    // Vercel
    ("vc?_", Alnum, 24),
    ("vercel_blob_rw_", Word, 30),
    // Voyage
    ("pa-", Url, 43),
    // Webhooks, whose URL is the secret
    ("hooks.slack.com/services/", Base64, 40),
    ("hooks.slack.com/workflows/", Base64, 40),
    ("hooks.slack.com/triggers/", Base64, 40),
    ("discord.com/api/webhooks/", Base64, 60),
    ("discordapp.com/api/webhooks/", Base64, 60),
    ("webhook.office.com/webhookb2/", Path, 100),
    // Weights & Biases
    ("wandb_v1_", Word, 60),
    // xAI
    ("xai-", Word, 60),
    // Yandex
    ("AQVN", Url, 35),
    ("y0_", Url, 50),
    // Zoho
    ("1000.", Dotted, 65),
];

/// Formats of `secrets_v2` with a marker inside, each with the alphabet and minimum length of the
/// part before the marker.
pub(super) const MARKED: &[(Alphabet, usize, PrefixedFormat)] = &[
    // Azure services and Azure DevOps
    (Base64, 40, ("JQQJ9", Base64, 16)),
    // Firebase Cloud Messaging
    (Url, 11, (":APA91b", Url, 100)),
    // Mailchimp
    (Hex, 32, ("-us", Digits, 1)),
    // MaxMind
    (Word, 36, ("_mmk", Alnum, 0)),
    // Microsoft Entra
    (Dotted, 4, ("Q~", Dotted, 30)),
    // New Relic
    (Alnum, 32, ("FFFFNRAL", Alnum, 0)),
    // Salesforce
    (Alnum, 15, ("!AQ", Dotted, 80)),
    // Telegram
    (Digits, 8, (":AA", Url, 32)),
    // Terraform
    (Alnum, 14, (".atlasv1.", Dotted, 60)),
];
