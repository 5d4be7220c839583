//! What a process takes, as the kernel counts it.

/// Processor time of a process so far, its own and the kernel's for it.
pub(crate) fn cpu_seconds(pid: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("the process is there");
    let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or_default().split(' ').collect();
    let ticks: f64 = [11, 12].iter().map(|at| fields[*at].parse::<f64>().unwrap_or(0.0)).sum();
    ticks / 100.0
}

/// Its resident memory.
pub(crate) fn resident_mib(pid: u32) -> f64 {
    mib(pid, "VmRSS:")
}

/// The most that this ever was.
pub(crate) fn peak_mib(pid: u32) -> f64 {
    mib(pid, "VmHWM:")
}

fn mib(pid: u32, field: &str) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
    line.trim().trim_end_matches(" kB").parse::<f64>().unwrap_or(0.0) / 1024.0
}
