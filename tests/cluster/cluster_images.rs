//! Cluster images: uploads, copies and garbage collection.
