//! Recognises the files of databases by their names and first bytes.
//!
//! A database and its journal are one value. A journal from another copy is replayed into it without any check, so the
//! client never uploads one, and a node never puts one beside a database that is already there.

/// How much of a file's start the functions here need.
pub const HEADER_BYTES: usize = 32;

const SQLITE: &[u8] = b"SQLite format 3\0";
/// An offset and what is there, for SQLite, DuckDB, H2, Redis, bbolt, LMDB, and Berkeley DB's two common formats.
const DATABASE_MAGIC: [(usize, &[u8]); 8] = [
    (0, SQLITE),
    (8, b"DUCK"),
    (0, b"H:2,"),
    (0, b"REDIS00"),
    (16, b"\xed\xda\x0c\xed"),
    (16, b"\xde\xc0\xef\xbe"),
    (12, b"\x62\x31\x05\x00"),
    (12, b"\x61\x15\x06\x00"),
];
/// An encrypted database has no magic number.
const DATABASE_EXTENSIONS: [&str; 8] = [".db", ".db3", ".sqlite", ".sqlite3", ".duckdb", ".mdb", ".fdb", ".realm"];
/// Of SQLite's write-ahead log in both byte orders, its rollback journal, and the log's index.
const JOURNAL_MAGIC: [&[u8]; 4] =
    [b"\x37\x7f\x06\x82", b"\x37\x7f\x06\x83", b"\xd9\xd5\x05\xf9\x20\xa1\x63\xd7", b"\x18\xe2\x2d\x00"];
/// What SQLite and DuckDB append to a database's name for the files that hold its transactions.
pub const LOG_SUFFIXES: [&str; 3] = ["-wal", "-journal", ".wal"];
const INDEX_SUFFIX: &str = "-shm";

fn has_database_extension(name: &str) -> bool {
    DATABASE_EXTENSIONS.iter().any(|extension| name.ends_with(extension))
}

/// Whether the file is a whole database.
pub fn is_database(name: &str, header: &[u8]) -> bool {
    let has = |(offset, magic): &(usize, &[u8])| header.get(*offset..).is_some_and(|rest| rest.starts_with(magic));
    // DNS zone files end in `.db` too. The header may end within a character.
    let is_binary = header.contains(&0) || str::from_utf8(header).is_err_and(|error| error.error_len().is_some());
    DATABASE_MAGIC.iter().any(has) || has_database_extension(name) && is_binary
}

/// The name of the database that a file of this name would be the journal of.
pub fn database_of(name: &str) -> Option<&str> {
    LOG_SUFFIXES.iter().chain(&[INDEX_SUFFIX]).find_map(|suffix| name.strip_suffix(suffix))
}

/// Whether the file is a journal. `header_of` reads a file of the same directory, and is empty if there is none.
pub fn is_journal<E>(name: &str, header_of: impl Fn(&str) -> Result<Vec<u8>, E>) -> Result<bool, E> {
    let Some(database) = database_of(name).filter(|database| !database.is_empty()) else { return Ok(false) };
    if has_database_extension(database) {
        return Ok(true);
    }
    // A script may well be called `archive-wal`.
    let header = header_of(name)?;
    Ok(JOURNAL_MAGIC.iter().any(|magic| header.starts_with(magic)) || is_database(database, &header_of(database)?))
}

/// Whether a log may hold transactions. A finished one is empty, or its header is zeroed.
pub fn has_transactions(log_header: &[u8]) -> bool {
    log_header.iter().any(|byte| *byte != 0)
}

/// Whether a committed write always changes the database's own file, as in SQLite without a write-ahead log.
pub fn commits_in_place(header: &[u8]) -> bool {
    const WRITE_VERSION: usize = 18;
    header.starts_with(SQLITE) && header.get(WRITE_VERSION) == Some(&1)
}

/// Whether a file of this name shows that its directory is one database: PostgreSQL, MySQL and MariaDB, MongoDB, Badger,
/// Redis, or LevelDB and RocksDB.
pub fn marks_directory(name: &str) -> bool {
    let is_number = |number: &str| number.len() >= 6 && number.bytes().all(|byte| byte.is_ascii_digit());
    ["PG_VERSION", "ibdata1", "WiredTiger", "KEYREGISTRY", "appendonly.aof.manifest"].contains(&name)
        || name.strip_prefix("MANIFEST-").is_some_and(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_no_database_whatever_its_name() {
        assert!(is_database("orders", SQLITE) && is_database("secret.db", b"\x91\xff\x03"));
        assert!(!is_database("example.com.db", b"$TTL 3600 ; caf\xc3") && !is_database("logo.png", b"\x89PNG\0"));
    }

    #[test]
    fn a_journal_is_known_by_its_database_or_by_its_header() {
        let header_of = |name: &str| {
            Ok::<_, ()>(match name {
                "orders" => SQLITE.to_vec(),
                "orphan-wal" => JOURNAL_MAGIC[0].to_vec(),
                "archive" | "archive-wal" => b"#!/bin/sh".to_vec(),
                _ => Vec::new(),
            })
        };
        for name in ["db.sqlite3-wal", "app.db-shm", "stats.duckdb.wal", "orders-journal", "orphan-wal"] {
            assert_eq!(is_journal(name, header_of), Ok(true), "{name}");
        }
        for name in ["archive-wal", "travel-journal", "orders", ".wal"] {
            assert_eq!(is_journal(name, header_of), Ok(false), "{name}");
        }
    }
}
