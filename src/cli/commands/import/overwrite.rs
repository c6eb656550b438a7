//! `import`: writes the keys as they are read, over whatever the map has.

use super::item::Item;
use super::report::Report;
use super::requests::{Request, send};
use super::source::Source;
use super::writer::{BatchWriter, Destination};
use crate::cli::client::{ApiClient, map_target};
use crate::cli::command_line::CommandLine;
use crate::cli::error::CommandResult;
use crate::text::encoding::format_key_count;

/// Reads the file at `path`, or else standard input.
pub fn import(line: &CommandLine, path: Option<&str>) -> CommandResult {
    let source = Source { line, path };
    let client = &ApiClient::new(line)?;
    let input = source.open()?;

    let mut map = Overwriter { client };
    let mut writer = BatchWriter::new(line, Some(client), &mut map)?;
    let read = source.read(input, &mut writer);

    let report = writer.report;
    let summary = report.summarize(format!("imported {}", format_key_count(report.written)));
    read.map_err(|error| source.abort(error, &summary))?;
    source.conclude(&report, summary)
}

struct Overwriter<'a> {
    client: &'a ApiClient<'a>,
}

impl Destination for Overwriter<'_> {
    fn take(&mut self, items: &[Item], report: &mut Report) -> CommandResult {
        let items = items.iter().collect();
        send(self.client, Request::Overwrite, items, report, &mut |items, response, report| {
            // After a 504 the keys are written, but too few replicas have confirmed them.
            if response.is_success() || response.status == 504 {
                report.written += items.len();
            }
            response.require_success().map(drop)
        })?;

        report.show_written("imported");
        Ok(())
    }

    fn uncount(&mut self, report: &mut Report) {
        report.written = report.written.saturating_sub(1);
    }

    fn delete(&mut self, key: &str) -> CommandResult {
        let response = self.client.delete(map_target([key]))?;
        if response.status != 404 {
            response.require_success()?;
        }
        Ok(())
    }
}
