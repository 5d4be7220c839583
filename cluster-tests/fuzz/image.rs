//! No header of an image makes its reader panic or fail.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    // Inputs are short, so they are repeated where ISO 9660 and VHDX have their tables.
    let mut file = bytes.to_vec();
    for offset in [32 << 10, 192 << 10] {
        images::read_headers(&file).expect("it is read");
        file.resize(offset, 0);
        file.extend(bytes);
    }
    images::read_headers(&file).expect("it is read");
});
