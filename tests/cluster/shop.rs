//! The example in compose/shop, from a checkout to HTTPS.
