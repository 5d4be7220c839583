//! Random numbers for tests, which a seed repeats.

pub(crate) fn seeded(mut seed: u64) -> impl FnMut(u64) -> u64 {
    seed = seed.wrapping_mul(2654435761).max(1);
    move |n: u64| {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        seed % n
    }
}
