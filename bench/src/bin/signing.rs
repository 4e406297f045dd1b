//! Measures a signed assertion, compared with the bare signature that it contains.
#![expect(clippy::print_stdout, reason = "a benchmark prints its result")]

use std::error::Error;
use std::hint::black_box;

use http::{HeaderMap, Method};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair};

use tollbook_bench::measure::interleaved;
use tollbook_bench::table::ratio;
use tollbook_upstream::Outgoing;
use tollbook_upstream::assertion::Assertion;
use tollbook_upstream::jws::JwsKey;

const ASSERTION: Assertion<'_> = Assertion {
    iss: "tollbook.example/0123456789abcdef",
    aud: "https://shop.example/mcp",
    sub: "Gr4nt0000001",
    grant: Some("ci-bot"),
    user: Some("anna@example.com"),
    call: Some("0192f0c1-2b3a-7cde-8f01-23456789abcd"),
    record: Some(1_000_000),
    iat: 1_800_000_000,
};

fn main() -> Result<(), Box<dyn Error>> {
    let random = SystemRandom::new();
    let failed = "cannot create a key";
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ES256, &random).map_err(|_| failed)?;
    let bare = EcdsaKeyPair::from_pkcs8(&ES256, pkcs8.as_ref(), &random).map_err(|_| failed)?;
    let key = JwsKey::generate().and_then(|text| JwsKey::parse(&text)).ok_or(failed)?;
    for bytes in [256, 64 << 10] {
        let mut outgoing = Outgoing {
            method: Method::POST,
            headers: HeaderMap::new(),
            body: vec![b'x'; bytes].into(),
        };
        let nanoseconds = interleaved(&mut [
            &mut || assert!(black_box(bare.sign(&random, &[0; 32])).is_ok()),
            &mut || assert!(black_box(ASSERTION.add_to(&mut outgoing, &key)).is_some()),
        ]);
        if let [bare, whole] = nanoseconds[..] {
            let times = ratio(whole, bare);
            println!("body of {bytes} bytes: signature {bare} ns, assertion {whole} ns, {times}");
        }
    }
    Ok(())
}
