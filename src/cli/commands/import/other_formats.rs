//! Guesses the format of input that `import` refuses because it is not JSON, and says how to
//! convert it. Each explanation completes a sentence that begins with "line N of the input".
//!
//! A converter that misreads its input does so in silence. TOML, INI and Java's properties resemble
//! a `.env` file, but quote their values in other ways. So the converter for `.env` files is
//! advised only if it keeps the value of each line.

/// python-dotenv's own command would replace each `${NAME}` by a variable of the user's shell, and
/// kubectl's `--from-env-file` would keep quotes and comments as a part of the values.
const DOTENV: &str = "is not JSON, and looks like a .env file: convert it with \
    python3 -c 'import dotenv, json; print(json.dumps(dotenv.dotenv_values(\
    stream=open(0, encoding=\"utf-8-sig\"), interpolate=False)))' <FILE, \
    which removes quotes, comments and \"export\", and expands no variable \
    (pip install python-dotenv)";

/// Explains an input that begins with these lines.
pub fn explain_file(beginning: &str) -> &'static str {
    let content = skip_comments(beginning);
    if content.is_empty() || content.starts_with(['{', '[']) {
        return explain_line(beginning.trim_start());
    }

    let first_line = content.lines().next().unwrap_or_default();
    if first_line.contains('=') && is_dotenv(content) { DOTENV } else { explain_line(first_line) }
}

/// Explains a line that does not begin like JSON.
pub fn explain_line(line: &str) -> &'static str {
    let first_separator = line.chars().find(|char| matches!(char, '=' | ':'));

    if line.starts_with(['/', '`', '#']) {
        "is a comment or a code fence, which JSON does not have: remove it"
    } else if first_separator == Some(':') || line.starts_with("---") {
        "is not JSON, and looks like YAML: use kubectl get -o json, or yq -o json"
    } else {
        r#"is not JSON: write {"key":"…","value":"…"} for each key, as export does"#
    }
}

/// What follows the blank lines and the `#` comments at the start of a text.
fn skip_comments(text: &str) -> &str {
    let mut rest = text.trim_start();
    while rest.starts_with('#') {
        rest = split_line(rest).1.trim_start();
    }
    rest
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

fn is_dotenv(mut text: &str) -> bool {
    while let Some(rest) = skip_assignment(text) {
        text = skip_comments(rest);
        if text.is_empty() {
            return true;
        }
    }
    false
}

/// What follows `NAME=VALUE` at the start of a text; `None` if the text begins otherwise.
fn skip_assignment(text: &str) -> Option<&str> {
    let text = text.strip_prefix("export ").unwrap_or(text).trim_start();
    let is_in_name = |char: char| char.is_ascii_alphanumeric() || matches!(char, '_' | '-' | '/');

    match text.trim_start_matches(is_in_name) {
        // The beginning of a long input may end within a name.
        "" => Some(""),
        rest if rest.len() == text.len() => None,
        rest => skip_value(rest.strip_prefix('=')?),
    }
}

/// What follows the value at the start of a text; `None` if python-dotenv would change the value.
fn skip_value(text: &str) -> Option<&str> {
    let after_quotes = match text.chars().next() {
        Some('\'') => skip_single_quoted(&text[1..])?,
        Some('"') => skip_double_quoted(&text[1..])?,
        _ => return skip_unquoted(text),
    };

    let (rest_of_line, rest) = split_line(after_quotes);
    skip_comments(rest_of_line).is_empty().then_some(rest)
}

/// Unlike a shell, python-dotenv takes `\\` and `\'` for escapes between single quotes.
fn skip_single_quoted(text: &str) -> Option<&str> {
    let (value, rest) = text.split_once('\'')?;
    let has_escape = value.contains(r"\\") || value.ends_with('\\');
    (!has_escape).then_some(rest)
}

fn skip_double_quoted(text: &str) -> Option<&str> {
    let mut chars = text.chars();
    loop {
        match chars.next()? {
            '"' => return Some(chars.as_str()),
            '\\' => chars.next()?,
            _ => continue,
        };
    }
}

/// python-dotenv continues no line, and takes the comment in `NAME= # comment` for the value.
fn skip_unquoted(text: &str) -> Option<&str> {
    let (line, rest) = split_line(text);
    let value = line.trim_end();

    let is_misread = value.starts_with([' ', '\t']) || value.ends_with('\\');
    (!is_misread).then_some(rest)
}
