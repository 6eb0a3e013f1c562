//! Generates YAML spellings: scalars in all styles, flow and block collections, anchors and merge
//! keys.

use super::case::{Case, Random};

pub fn scalars(random: &mut Random) -> Case {
    let mut fields = format!("{}:\n", random.pick(&["environment", "labels"]));
    for name in ["A", "B"].iter().take(random.number(1..3)) {
        let value = match random.number(0..8) {
            0 | 1 => number(random),
            2 => word(random),
            3 => plain(random),
            4 | 5 => quoted(random),
            _ => block(random),
        };
        let separator =
            random.pick(&[" ", " ", " ", "   ", "\t", " \t", "\n    ", " # c\n    ", " &a "]);
        fields += &format!("  {name}:{separator}{value}\n");
    }
    document(random, &fields)
}

/// Wraps the fields of a service, with optional markers and comments.
fn document(random: &mut Random, fields: &str) -> Case {
    let case = Case::service(fields);
    let start = random.pick(&["", "", "", "---\n", "--- # c\n", "# c\n\n", "%YAML 1.1\n---\n"]);
    let end = random.pick(&["", "", "", "", "...\n", "\n\n", "# c\n", "---\nx-a: 1\n"]);
    Case { yaml: random.encode(&format!("{start}{}{end}", case.yaml)), ..case }
}

fn number(random: &mut Random) -> String {
    let sign = random.pick(&["", "", "", "-", "+"]);
    let prefix = random.pick(&["", "", "", "", "0", "0x", "0X", "0o", "0b", "."]);
    let digits = [
        "0",
        "1",
        "1",
        "7",
        "9",
        "10",
        "000",
        "_",
        ".",
        "e",
        "E-",
        "e+",
        "f",
        ":3",
        "123456789",
        "9223372036854775808",
    ];
    format!("{sign}{prefix}{}", random.text(1..4, &digits))
}

fn word(random: &mut Random) -> String {
    if random.one_in(2) {
        let date = random.pick(&[
            "2024-01-31",
            "2024-2-9",
            "2023-02-29",
            "2024-13-01",
            "24-01-31",
            "0001-01-01",
        ]);
        let time = random.pick(&[
            "",
            "",
            "T10:00:00",
            "t1:2:3",
            " 10:00:00",
            "  23:59:59.50",
            "T24:00:00",
            "T10:00",
            "T10:00:00.1234567891",
        ]);
        return format!(
            "{date}{time}{}",
            random.pick(&["", "", "Z", "+02:00", "-05:30", "+02", " Z"])
        );
    }

    let words = [
        "",
        "~",
        "null",
        "Null",
        "NULL",
        "nULL",
        "true",
        "True",
        "TRUE",
        "tRUE",
        "false",
        "FALSE",
        "yes",
        "No",
        "on",
        "OFF",
        "y",
        "=",
        "inf",
        "NaN",
        "!!str 010",
        "!!str true",
        "!!str",
        "!!int '010'",
        "!!float 1.50",
        "!!bool 'true'",
        "!!null ''",
        "! 010",
        "!!binary aGk=",
        "!reset a",
        "!override a",
        "*none",
    ];
    random.pick(&words).into()
}

fn plain(random: &mut Random) -> String {
    let start = random.pick(&[
        "a", "a", "a", "a", "a", "a", "-a", "?a", ":a", "/", "é", "\\", "<a", "@", "`", "%", ",",
    ]);
    let pieces = [
        "b",
        " b",
        "  b",
        "\tb",
        ":b",
        "#",
        " # c",
        "'",
        "\"",
        ",",
        "[",
        "]",
        "{",
        "}",
        " - b",
        "&",
        "*",
        "!",
        "|",
        ">",
        "\\n",
        "\n    b",
        "\n\n     b",
        "\n    - b",
        "😀",
        " ",
        ": ",
    ];
    format!("{start}{}", random.text(0..4, &pieces))
}

fn quoted(random: &mut Random) -> String {
    let quote = random.pick(&["'", "\"", "\""]);
    let pieces = [
        "a",
        "010",
        " ",
        "\t",
        "#",
        " # ",
        ": ",
        "''",
        "é",
        "\n    ",
        "\n",
        "\n\n  ",
        " \n\t",
        "\\\n    ",
        r"\n",
        r"\t",
        r"\\",
        r#"\""#,
        r"\ ",
        r"\e",
        r"\a",
        r"\N",
        r"\_",
        r"\L",
        r"\x41",
        r"\xe4",
        r"\u00e4",
        r"\U0001F600",
        r"\d",
        r"\x4",
    ];
    let end = random.pick(&["", "", "", "", " ", " # c", "# c", "\t# c"]);
    format!("{quote}{}{quote}{end}", random.text(0..5, &pieces))
}

fn block(random: &mut Random) -> String {
    let style = random.pick(&["|", ">"]);
    let indicators = random.pick(&["", "", "", "-", "+", "2", "1-", "+2"]);
    let comment = random.pick(&["", "", "", " ", " # c", "#c"]);
    let first = random.pick(&["\n    a", "\n    a", "\n\n    a", "\n    # a", "\n     a"]);
    let lines = [
        "\n    b",
        "\n    b ",
        "\n      c",
        "\n",
        "\n    ",
        "\n       ",
        "\n    \td",
        "\n    # e",
        "\n    - f: 'g",
        "\n    \\n",
    ];
    format!(
        "{style}{indicators}{comment}{}",
        if random.one_in(8) {
            String::new()
        } else {
            first.to_owned() + &random.text(0..4, &lines)
        }
    )
}

pub fn collections(random: &mut Random) -> Case {
    let fields = match random.number(0..4) {
        0 => {
            let items = [
                "a",
                "a b",
                "'a,b'",
                "\"]\"",
                "a:b",
                "-",
                "-a",
                "--a=b",
                "http://a/b?c#d",
                "::1",
                "&x a",
                "!!str 1",
                "a\n  b",
                "a'",
            ];
            let items: Vec<_> = (0..random.number(0..4)).map(|_| random.pick(&items)).collect();
            format!("command:{}", flow(random, '[', &items, ']'))
        }
        1 => {
            let entries = [
                "A: a",
                "B: 010",
                "'C': 'c'",
                "\"D\":\"d\"",
                "E",
                "F: ",
                "G:g",
                "? H : h",
                "I : a b",
                "J:\n  j",
                "K: -",
                "L:",
                "<<: {A: m, M: m}",
            ];
            let entries: Vec<_> = (0..random.number(0..4)).map(|_| random.pick(&entries)).collect();
            let is_merged_twice =
                entries.iter().filter(|entry| entry.starts_with("<<")).count() > 1;
            format!(
                "labels:{}",
                flow(random, '{', if is_merged_twice { &[] } else { &entries }, '}')
            )
        }
        2 => block_list(random),
        _ => anchors(random),
    };
    let after = random.pick(&["", "\nhostname: h"]);
    let mut case = document(random, &format!("{fields}{after}"));
    // `^` marks a line that starts in the first column.
    case.yaml = case.yaml.replace("    ^", "");
    case
}

/// A flow collection with line breaks and comments between its tokens, at any indentation.
fn flow(random: &mut Random, open: char, items: &[&str], close: char) -> String {
    let gaps = [
        "",
        "",
        "",
        " ",
        " ",
        "\t",
        "\n",
        "\n",
        "\n  ",
        "\n     ",
        "\n^",
        "\n^  ",
        " # c\n",
        "\n\n# c\n ",
        "\n  \t",
    ];
    let mut text = format!("{}{open}", random.pick(&[" ", " ", "\n  ", " &list "]));
    for (index, item) in items.iter().enumerate() {
        let before =
            if random.one_in(8) { random.pick(&["\n\t", "\n^\t\t"]) } else { random.pick(&gaps) };
        text += &format!("{before}{item}{}", random.pick(&gaps));
        if index + 1 < items.len() || random.one_in(3) {
            text.push(',');
        }
    }
    format!("{text}{}{close}{}", random.pick(&gaps), random.pick(&["", "", "", " # c", "#c"]))
}

fn block_list(random: &mut Random) -> String {
    let indent = random.pick(&["", " ", "  ", "      "]);
    let mut text =
        format!("{}:", random.pick(&["environment", "labels", "command", "'command'", "command "]));

    for name in ["A", "B", "C"].iter().take(random.number(1..4)) {
        let gap = random.pick(&[" ", " ", "   ", "\n        ", " # c\n        "]);
        let value = random.pick(&[
            "",
            "=",
            "=a",
            "=a=b",
            "=\"a\"",
            "='a b'",
            "= a",
            "=a # c",
            "=a#c",
            "=010",
            "=a:b",
            "=[a]",
            "=a\n         b",
        ]);
        let quote = random.pick(&["", "", "", "'"]);
        let value = if quote.is_empty() { value.to_owned() } else { value.replace('\'', "''") };
        text += &format!(
            "{}\n{indent}-{gap}{quote}{name}{value}{quote}",
            random.pick(&["", "", "\n", "\n^# c"])
        );
    }
    text
}

fn anchors(random: &mut Random) -> String {
    let name = random.pick(&["one", "one", "1", "a-b_c", "a.b/c"]);
    let mut text = format!(
        "x-1: &{name} {{A: 1, B: &value 010}}\nx-2: &two\n  B: 2\n  C: 2\nx-3: &three\n  <<: *{name}\n  A: 3\n  D:\n"
    );
    text += random.pick(&["", "", "x-4: &two {E: 4}\n", "x-4: &value text\n"]);
    let merge = match random.number(0..7) {
        0 => format!("*{name}"),
        1 => format!("[*{name}, *two]"),
        2 => format!("\n    - *two\n    - *{name}"),
        3 => "[*three, {C: 5}, *two]".into(),
        4 => "{A: 6}".into(),
        5 => random.pick(&["[]", "*value", "*missing", "[[*two]]"]).into(),
        _ => "*three".into(),
    };
    let before = random.pick(&["", "  A: own\n", "  C: *value\n", "  B:\n", "  ? F\n  : f\n"]);
    let after = random.pick(&["", "  B: own\n", "  D: *value\n", "  G: !reset\n"]);
    let key = random.pick(&["<<", "<<", "<< ", "!!merge <<"]);
    let labels = format!("{before}  {key}: {merge}\n{after}");
    match random.number(0..3) {
        0 => format!(
            "{text}x-5: &service\n  tty: true\n  labels: *two\n<<: *service\nlabels:\n{labels}"
        ),
        1 => format!("{text}labels: &labels\n{labels}logging: {{options: *labels}}"),
        _ => format!("{text}labels:\n{labels}"),
    }
}
