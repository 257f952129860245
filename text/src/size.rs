//! Amounts of bytes: `4096`, `500MB`, `10GiB`.

/// Parses a size into bytes; `None` if it is invalid.
pub fn bytes(text: &str) -> Option<u64> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let factor = match text[digits..].trim() {
        "" | "B" => 1,
        "kB" | "KB" => 1_000,
        "MB" => 1_000_000,
        "GB" => 1_000_000_000,
        "TB" => 1_000_000_000_000,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "TiB" => 1 << 40,
        _ => return None,
    };
    text[..digits].parse::<u64>().ok()?.checked_mul(factor)
}

/// Like [`bytes`], but also accepts Kubernetes quantities such as `2Gi`.
pub fn quantity(text: &str) -> Option<u64> {
    bytes(text).or_else(|| bytes(&format!("{text}B")))
}
