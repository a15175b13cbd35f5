//! Building images on the client and deploying them without a registry.
