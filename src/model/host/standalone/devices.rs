//! Which devices a container gets that asks for them by what they can do (`docker run --gpus`).
//!
//! Vendors describe theirs on each host (Container Device Interface); a name is `nvidia.com/gpu=0`. Nothing is reserved:
//! containers that belong to no task share devices, as with Docker.

use crate::model::{DeviceRequest, is_gpu_capability};

/// One that stands for all of its kind, where the vendor describes it.
const ALL: &str = "all";
/// The last part of the kind of GPUs.
const GPU: &str = "gpu";

/// Whether a request can mean anything here. The error says what is wrong with it.
pub fn check(request: &DeviceRequest) -> Result<(), String> {
    if !request.ids.is_empty() && request.count != 0 {
        return Err("cannot set both Count and DeviceIDs on device request".to_owned());
    }
    match request.driver.as_str() {
        "cdi" => match request.ids.iter().find(|id| !id.contains('=')) {
            Some(id) => Err(format!("\"{id}\" is not a CDI device name such as nvidia.com/gpu=0")),
            None => Ok(()),
        },
        "" | "nvidia" => {
            let gpu = |all: &Vec<String>| all.iter().any(|one| one == GPU) && all.iter().all(|w| is_gpu_capability(w));
            if request.capabilities.iter().any(gpu) { Ok(()) } else { Err(no_driver(request)) }
        }
        _ => Err(no_driver(request)),
    }
}

/// In docker's words.
fn no_driver(request: &DeviceRequest) -> String {
    let all: Vec<String> = request.capabilities.iter().map(|all| format!("[{}]", all.join(" "))).collect();
    format!("could not select device driver \"{}\" with capabilities: [{}]", request.driver, all.join(" "))
}

/// The names it means among those described on the host.
pub fn choose(request: &DeviceRequest, described: &[String]) -> Result<Vec<String>, String> {
    if request.ids.is_empty() && request.count == 0 {
        return Ok(Vec::new());
    }
    let (named, plain): (Vec<&String>, Vec<&String>) = request.ids.iter().partition(|id| id.contains('='));
    if !named.is_empty() && plain.is_empty() {
        return Ok(named.into_iter().cloned().collect());
    }
    let kinds = described.iter().filter_map(|name| name.split_once('=')).map(|(kind, _)| kind);
    let mut kinds: Vec<&str> = kinds.filter(|kind| kind.ends_with("/gpu")).collect();
    // One vendor's: drivers of two do not go together in one container.
    kinds.sort_by_key(|kind| (!kind.starts_with("nvidia."), *kind));
    let kind =
        *kinds.first().ok_or_else(|| format!("{}: no CDI spec on this host defines a GPU", no_driver(request)))?;
    let names: Vec<&str> = described.iter().filter_map(|name| name.strip_prefix(kind)?.strip_prefix('=')).collect();
    let full = |name: &str| format!("{kind}={name}");
    if !request.ids.is_empty() {
        return Ok(request.ids.iter().map(|id| if id.contains('=') { id.clone() } else { full(id) }).collect());
    }
    if request.count < 0 && names.contains(&ALL) {
        return Ok(vec![full(ALL)]);
    }
    let units = units(&names);
    let count = usize::try_from(request.count).unwrap_or(units.len());
    if count > units.len() {
        return Err(format!("{count} GPUs requested, but this host has {}", units.len()));
    }
    Ok(units[..count].iter().map(|name| full(name)).collect())
}

/// One name of each: a vendor may describe a device by its number and by its serial number, too.
fn units<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let mut numbered: Vec<(u32, &str)> = names.iter().filter_map(|name| Some((name.parse().ok()?, *name))).collect();
    numbered.sort_unstable();
    match numbered.is_empty() {
        true => names.iter().copied().filter(|name| *name != ALL).collect(),
        false => numbered.into_iter().map(|(_, name)| name).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gpus(count: i64, ids: &[&str]) -> DeviceRequest {
        let ids = ids.iter().map(|id| (*id).to_owned()).collect();
        DeviceRequest { count, ids, capabilities: vec![vec!["gpu".to_owned()]], ..DeviceRequest::default() }
    }

    fn described(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| format!("nvidia.com/gpu={name}")).collect()
    }

    #[test]
    fn gpus_are_taken_by_number_once_each_and_all_by_the_vendor_s_word_for_it() {
        let host = described(&["0", "10", "2", "GPU-a", "GPU-b", "GPU-c", "all"]);
        assert_eq!(choose(&gpus(2, &[]), &host), Ok(described(&["0", "2"])));
        assert_eq!(choose(&gpus(-1, &[]), &host), Ok(described(&["all"])));
        assert_eq!(choose(&gpus(0, &["GPU-b", "vendor.com/x=1"]), &host).unwrap()[1], "vendor.com/x=1");
        assert_eq!(choose(&gpus(-1, &[]), &described(&["a", "b"])), Ok(described(&["a", "b"])));
        assert_eq!(choose(&gpus(0, &[]), &host), Ok(Vec::new()));
        assert!(choose(&gpus(4, &[]), &host).is_err_and(|no| no.contains("this host has 3")));
        let none = choose(&gpus(-1, &[]), &["vendor.com/nic=0".to_owned()]).expect_err("no GPU");
        assert!(none.starts_with("could not select device driver \"\" with capabilities: [[gpu]]"), "{none}");
    }

    #[test]
    fn what_no_driver_has_is_refused() {
        assert_eq!(check(&gpus(1, &[])), Ok(()));
        assert!(check(&gpus(1, &["0"])).is_err());
        assert!(check(&DeviceRequest { driver: "fpga".into(), ..gpus(1, &[]) }).is_err());
        assert!(check(&DeviceRequest { capabilities: vec![vec!["tpu".into()]], ..gpus(1, &[]) }).is_err());
        let named = DeviceRequest { driver: "cdi".into(), capabilities: Vec::new(), ..gpus(0, &["vendor.com/nic=0"]) };
        assert_eq!((check(&named), choose(&named, &[])), (Ok(()), Ok(named.ids.clone())));
        assert!(check(&DeviceRequest { ids: vec!["0".into()], ..named }).is_err());
    }
}
