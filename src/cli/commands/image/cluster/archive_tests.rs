use super::*;
use serde_json::json;
use std::io::Write as _;

#[derive(Default)]
struct Layout(Vec<(String, Vec<u8>)>);

impl Layout {
    fn blob(&mut self, bytes: &[u8]) -> Value {
        let descriptor = json!({ "digest": digest_of(&mut &*bytes).unwrap() });
        self.0.push((blob(&descriptor), bytes.to_vec()));
        descriptor
    }

    fn json(&mut self, value: &Value) -> Value {
        self.blob(value.to_string().as_bytes())
    }

    fn image(&mut self, architecture: &str) -> Value {
        let plain = format!("the layer for {architecture}");
        let diff_ids = [digest_of(&mut plain.as_bytes()).unwrap()];
        let config =
            self.json(&json!({ "os": "linux", "architecture": architecture, "rootfs": { "diff_ids": diff_ids } }));
        let layer = self.blob(&zstd::encode_all(plain.as_bytes(), 1).unwrap());
        self.json(&json!({ "config": config, "layers": [layer] }))
    }

    fn tar(&self) -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        for (name, bytes) in &self.0 {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            tar.append_data(&mut header, name, bytes.as_slice()).unwrap();
        }
        tar.into_inner().unwrap()
    }
}

fn images(bytes: &[u8]) -> Result<Vec<Image>> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    file.rewind().unwrap();
    read(file, "test.tar")
}

/// As buildx and Docker's containerd store write it: a nested index with an attestation and an absent platform.
fn two_platforms() -> Vec<u8> {
    let mut layout = Layout::default();
    let mut attestation = layout.json(&json!({ "config": {}, "layers": [] }));
    attestation["platform"] = json!({ "os": "unknown", "architecture": "unknown" });
    let absent = json!({ "digest": digest_of(&mut &b"absent"[..]).unwrap() });
    let manifests = [layout.image("amd64"), layout.image("aarch64"), attestation, absent];
    let mut index = layout.json(&json!({ "manifests": manifests }));
    index["mediaType"] = "application/vnd.oci.image.index.v1+json".into();
    index["annotations"] = json!({ "io.containerd.image.name": "app:1", "org.opencontainers.image.ref.name": "1" });
    layout.0.insert(0, ("index.json".into(), json!({ "manifests": [index] }).to_string().into_bytes()));
    layout.0.insert(0, ("manifest.json".into(), b"[]".to_vec()));
    layout.tar()
}

#[test]
fn every_platform_is_found_in_a_plain_or_compressed_archive() {
    let plain = two_platforms();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&plain).unwrap();
    for archive in [gzip.finish().unwrap(), zstd::encode_all(plain.as_slice(), 1).unwrap(), plain] {
        let found = images(&archive).unwrap();
        let found: Vec<_> = found.iter().map(|image| (image.names.join(","), &*image.platform.architecture)).collect();
        assert_eq!(found, [("app:1".to_owned(), "amd64"), ("app:1".to_owned(), "arm64")]);
    }
}

#[test]
fn a_truncated_archive_is_rejected_and_a_changed_byte_never_yields_other_content() {
    let archive = two_platforms();
    for length in (0..archive.len() - 1024).step_by(256) {
        assert!(images(&archive[..length]).is_err(), "{length} of {} bytes", archive.len());
    }
    let content = |images: Vec<Image>| -> Vec<_> {
        let layer = |image: &Image| digest_of(&mut image.layers[0].content.clone().unwrap()).unwrap();
        images.iter().map(|image| (image.config.clone(), layer(image))).collect()
    };
    let intact = content(images(&archive).unwrap());
    for at in (0..archive.len()).filter(|at| archive[*at] != 0).step_by(5) {
        let mut changed = archive.clone();
        changed[at] ^= 1;
        assert!(images(&changed).map(content).ok().is_none_or(|found| found == intact), "byte {at}");
    }
}
