//! The characters that are spelled out as escapes when a key or value is shown to a person.
//!
//! There are two sets of them. The command line escapes only the characters that could disturb a
//! terminal. The status page also escapes all other invisible characters.

/// Whether a character changes how the text around it is displayed.
pub fn disturbs_display(char: char) -> bool {
    char.is_control()
        || matches!(
            char,
            '\u{2028}' | '\u{2029}' // line and paragraph separators
            | '\u{202a}'..='\u{202e}' // embeddings and overrides of the text direction
            | '\u{2066}'..='\u{2069}' // isolates of the text direction
        )
}

/// Whether a character disturbs the display, or takes no space in it.
pub fn is_invisible(char: char) -> bool {
    disturbs_display(char)
        || matches!(
            char,
            '\u{ad}' // soft hyphen
            | '\u{61c}' // Arabic letter mark
            | '\u{200b}'..='\u{200f}' // zero-width space, joiners and direction marks
            | '\u{2060}'..='\u{206f}' // word joiner, invisible operators and other formatting
            | '\u{feff}' // byte order mark
            | '\u{e0000}'..='\u{e007f}' // tags
        )
}
