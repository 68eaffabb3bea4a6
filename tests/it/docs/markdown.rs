//! A minimal Markdown reader that separates fenced code blocks from prose.

pub struct CodeBlock {
    pub language: String,
    /// The line number of the opening fence, from 1.
    pub line: usize,
    pub text: String,
}

pub struct Document {
    /// All lines outside code blocks.
    pub prose: String,
    pub blocks: Vec<CodeBlock>,
}

impl Document {
    pub fn parse(text: &str) -> Self {
        let (mut prose, mut blocks) = (String::new(), Vec::new());
        let mut lines = text.lines().enumerate();
        while let Some((index, line)) = lines.next() {
            let trimmed = line.trim_start();
            let language = trimmed.trim_start_matches('`');
            let fence = &trimmed[..trimmed.len() - language.len()];
            if fence.len() < 3 || language.contains('`') {
                prose.push_str(line);
                prose.push('\n');
                continue;
            }
            let indent = &line[..line.len() - trimmed.len()];
            let mut block = CodeBlock { language: language.trim().to_owned(), line: index + 1, text: String::new() };
            for (_, code) in lines.by_ref().take_while(|(_, code)| code.trim() != fence) {
                block.text.push_str(code.strip_prefix(indent).unwrap_or(code));
                block.text.push('\n');
            }
            blocks.push(block);
        }
        Self { prose, blocks }
    }
}

/// The level and the title of a heading line.
pub fn heading(line: &str) -> Option<(usize, &str)> {
    let rest = line.trim_start_matches('#');
    let level = line.len() - rest.len();
    (level > 0 && rest.starts_with(' ')).then_some((level, rest.trim()))
}

/// Trims the text and replaces each run of whitespace with one space.
pub fn collapse_whitespace(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn code_blocks_are_separated_from_prose() {
    let document = Document::parse("# Title\n  ```sh\n  # comment\n    ls\n  ```\nend\n");
    assert_eq!(document.prose, "# Title\nend\n");
    let block = &document.blocks[0];
    assert_eq!((block.language.as_str(), block.line, block.text.as_str()), ("sh", 2, "# comment\n  ls\n"));
}
