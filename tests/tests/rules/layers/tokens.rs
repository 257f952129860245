//! Splits Rust source into as much structure as is needed to find its imports.

/// A token. Comments and literals are dropped.
#[derive(Debug)]
pub enum Token<'a> {
    /// A name, `::`, or one other character.
    Word(&'a str),
    /// An opening bracket, and the tokens up to the one that closes it.
    Group(char, Vec<Token<'a>>),
}

/// Consumes `text` up to its end, or through the first bracket that it closes without having opened it.
pub fn parse<'a>(text: &mut &'a str) -> Vec<Token<'a>> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        if let Some(rest) = after_comment(text).or_else(|| after_literal(text)) {
            *text = rest;
            continue;
        }
        let length = match text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len()) {
            0 if text.starts_with("::") => 2,
            0 => first.len_utf8(),
            length => length,
        };
        let (word, rest) = text.split_at(length);
        *text = rest;
        match first {
            '(' | '[' | '{' => tokens.push(Token::Group(first, parse(text))),
            ')' | ']' | '}' => break,
            _ if first.is_whitespace() => {}
            _ => tokens.push(Token::Word(word)),
        }
    }
    tokens
}

/// All words of `tokens`, including those in brackets.
pub fn words<'a>(tokens: &[Token<'a>]) -> Vec<&'a str> {
    let of = |token: &Token<'a>| match token {
        Token::Word(word) => vec![*word],
        Token::Group(_, inner) => words(inner),
    };
    tokens.iter().flat_map(of).collect()
}

fn after_comment(text: &str) -> Option<&str> {
    let end = if text.starts_with("/*") { "*/" } else { text.starts_with("//").then_some("\n")? };
    Some(text[2..].split_once(end).map_or("", |(_, rest)| rest))
}

fn after_literal(text: &str) -> Option<&str> {
    if let Some(raw) = text.strip_prefix('r').or_else(|| text.strip_prefix("br")) {
        let quoted = raw.trim_start_matches('#');
        let content = quoted.strip_prefix('"')?;
        return Some(content.split_once(&format!("\"{}", &raw[..raw.len() - quoted.len()]))?.1);
    }
    let mut chars = text.chars();
    let quote = chars.next().filter(|first| matches!(first, '"' | '\''))?;
    let is_lifetime = quote == '\'' && !text.starts_with("'\\") && text.chars().nth(2) != Some('\'');
    if is_lifetime {
        return None;
    }
    loop {
        match chars.next()? {
            '\\' => _ = chars.next(),
            found if found == quote => return Some(chars.as_str()),
            _ => {}
        }
    }
}
