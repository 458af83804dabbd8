//! Renders a config error together with its source line, for display on a terminal.

use std::ops::Range;

use annotate_snippets::{AnnotationKind, Level, Origin, Renderer, Snippet};
use toml_parser::{
    Source,
    parser::{Event, EventKind, parse_document},
};

use crate::{
    cli::output::Colour,
    config::{Diagnostic, Severity},
};

/// Renders a diagnostic. `text` is the content of the file it refers to.
pub(super) fn render(diagnostic: &Diagnostic, text: &str, colour: Colour) -> String {
    let Diagnostic { severity, file, line, path, message, help, offset, .. } = diagnostic;
    let level = if *severity == Severity::Error { Level::ERROR } else { Level::WARNING };
    let title =
        level.primary_title(if path.is_empty() { message.clone() } else { format!("{path}: {message}") });
    let file = file.to_string_lossy();
    // A syntax error has no offset. We don't show its line, which could contain an unquoted secret.
    let group = match (*line, offset.and_then(|offset| redacted_line(text, offset))) {
        (Some(line), Some((source, key))) => {
            let snippet = Snippet::source(source).path(file).line_start(line);
            title.element(snippet.annotation(AnnotationKind::Primary.span(key)))
        }
        (Some(line), None) => title.element(Origin::path(file).line(line)),
        (None, _) => title.element(Origin::path(file)),
    };
    let renderer = if colour == Colour::On { Renderer::styled() } else { Renderer::plain() };
    renderer.render(&[group.elements(help.iter().map(|help| Level::HELP.message(help)))])
}

/// Returns the line containing the key or value at `offset`, and its range within that line. Values, quoted keys and
/// comments are redacted, because any of them could be a secret.
fn redacted_line(text: &str, offset: usize) -> Option<(String, Range<usize>)> {
    let tokens = Vec::from_iter(Source::new(text).lex());
    let mut events = Vec::new();
    parse_document(&tokens, &mut |event: Event| events.push(event), &mut ());

    let mut line = String::new();
    let mut place = None;
    for event in events {
        let start = line.len();
        let span = event.span().start()..event.span().end();
        match event.kind() {
            EventKind::Newline if place.is_some() => break,
            EventKind::Newline => line.clear(),
            EventKind::Comment => {}
            _ if event.encoding().is_some() => line.push_str("\"…\""),
            EventKind::Scalar | EventKind::Error => line.push('…'),
            _ => line.push_str(text.get(span.clone())?),
        }
        if span.start == offset && start < line.len() {
            place = Some(start..line.len());
        }
    }
    Some((line, place?))
}
