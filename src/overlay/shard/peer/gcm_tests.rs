use super::*;

fn pair() -> (Gcm, Gcm, Instant) {
    let (mut a, mut b) = (Gcm::new(1), Gcm::new(2));
    a.want(true);
    b.want(true);
    (a, b, Instant::now())
}

fn answer(offer: Option<Control>, from: &mut Gcm, to: &mut Gcm, now: Instant) {
    let Some(Control::Offer { id, key }) = offer else { panic!("no offer") };
    if let Some(Control::Accept { id, index }) = to.offered(id, &key, now) {
        from.accepted(id, index);
    }
}

fn sealed(by: &mut Gcm) -> Option<Vec<u8>> {
    let mut out = [0; 64];
    by.seal(b"words", &mut out).map(|bytes| out[..bytes].to_vec())
}

fn opened(by: &mut Gcm, datagram: &[u8]) -> Result<(), Refusal> {
    by.open(&mut datagram.to_vec(), &mut [0; 64]).map(|plain| assert_eq!(plain, b"words"))
}

#[test]
fn a_datagram_opens_once_unchanged_and_at_its_receiver_only() {
    let (mut a, mut b, now) = pair();
    answer(a.offer(now), &mut a, &mut b, now);
    answer(b.offer(now), &mut b, &mut a, now);
    let datagram = sealed(&mut a).expect("a key");
    for at in 4..datagram.len() {
        let mut changed = datagram.clone();
        changed[at] ^= 0x80;
        assert_eq!(opened(&mut b, &changed), Err(Refusal::Undecryptable), "byte {at}");
        assert_eq!(opened(&mut b, &datagram[..at]), Err(Refusal::Undecryptable));
    }
    assert_eq!(opened(&mut a, &datagram), Err(Refusal::Undecryptable));
    assert_eq!(opened(&mut b, &datagram), Ok(()), "forged counters have not moved the window");
    assert_eq!(opened(&mut b, &datagram), Err(Refusal::Replayed));
}

#[test]
fn nothing_is_sealed_unless_both_want_it() {
    let (mut a, mut b, now) = pair();
    b.want(false);
    answer(a.offer(now), &mut a, &mut b, now);
    assert_eq!((sealed(&mut a), b.offer(now)), (None, None));
}

#[test]
fn no_key_is_offered_twice_and_a_late_answer_counts_for_no_other() {
    let (mut a, mut b, now) = pair();
    let first = a.offer(now);
    assert_eq!(a.offer(now), None);
    let second = a.offer(now + OFFER_PAUSE_MIN);
    let key = |offer: &Option<Control>| offer.as_ref().expect("an offer").encode().split_off(9);
    assert_ne!(key(&first), key(&second));
    answer(first, &mut a, &mut b, now);
    assert!(!a.seals());
    answer(second, &mut a, &mut b, now);
    assert!(a.seals());
}

#[test]
fn keys_end_by_time_and_by_use_and_what_is_on_its_way_still_opens() {
    let (mut a, mut b, now) = pair();
    answer(a.offer(now), &mut a, &mut b, now);
    let [late, too_late] = [(); 2].map(|()| sealed(&mut a).expect("a key"));
    a.expire(now + SEALS_FOR);
    assert_eq!(sealed(&mut a), None);
    answer(a.offer(now + SEALS_FOR), &mut a, &mut b, now + SEALS_FOR);
    assert_eq!(opened(&mut b, &late), Ok(()));
    b.expire(now + OPENS_FOR);
    assert_eq!(opened(&mut b, &too_late), Err(Refusal::Undecryptable));
    a.sealing.as_mut().expect("a key").bytes = KEY_BYTES_MAX - 1;
    assert_eq!(opened(&mut b, &sealed(&mut a).expect("a key")), Ok(()));
    assert_eq!(sealed(&mut a), None);
}
