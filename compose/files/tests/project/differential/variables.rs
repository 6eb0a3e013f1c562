//! Generates `.env` files and values with variables.

use super::case::{Case, ID, Random};

const NAMES: [&str; 4] = ["A", "B", "C", "export_D"];

pub fn env_file(random: &mut Random) -> Case {
    let text: String = (0..random.number(1..5)).map(|_| statement(random)).collect();
    let env = random.encode(&text);
    if random.one_in(3) {
        let fields = "env_file: [{path: service.env}]\nenvironment: {C: own}";
        // Compose misreads a last line that has neither a value nor a line end.
        return Case { service_env: env + "\n", ..Case::service(fields) };
    }
    let probes: String =
        NAMES.iter().map(|name| format!("  {name}: ${{{name}-unset}}\n")).collect();
    Case { env, ..Case::service(&format!("environment:\n{probes}")) }
}

fn statement(random: &mut Random) -> String {
    if random.one_in(8) {
        let other = [
            "\n",
            " \t\n",
            "# A=1\n",
            "  #'\n",
            "A\n",
            "export B\n",
            "C \n",
            "ä.b-[0]=1\n",
            "1=1\n",
            "A B=1\n",
            "A/B=1\n",
            "A # c\n",
        ];
        return random.pick(&other).into();
    }

    let prefix = random.pick(&["", "", "", "", " ", "\t", "export ", "export\t ", "\u{a0}"]);
    let name = random.pick(&NAMES);
    let separator = random.pick(&["=", "=", "=", "=", " = ", "=\t", "\t=", ":", ": ", "= "]);
    let quote = random.pick(&["", "", "'", "\"", "\""]);

    let mut value = String::new();
    for _ in 0..random.number(0..5) {
        value += &match random.number(0..8) {
            0..3 => random
                .pick(&[
                    "a", "b c", " ", "\t", "#", " #", "\t#", "=", ":", "ü", "1", "`x`", "\u{a0}",
                ])
                .into(),
            3..5 => variable(random, 1),
            5..7 => random
                .pick(&[
                    r"\n", r"\t", r"\r", r"\\", r"\'", r#"\""#, r"\$", r"\a", r"\b", r"\c", r"\f",
                    r"\v", r"\0", r"\0101", r"\0344", r"\012", r"\0777", r"\x41", r"\u00e4", r"\ ",
                ])
                .into(),
            _ if random.one_in(4) => random.pick(&["'", "\"", "\\"]).into(),
            _ if quote.is_empty() => String::new(),
            _ => random.pick(&["\n", "\n# a\n", "\\\n"]).to_owned(),
        };
    }

    let end =
        random.pick(&["\n", "\n", "\n", "\n", " \n", " # c\n", "#c\n", "\t# c\n", " ", "x\n"]);
    format!("{prefix}{name}{separator}{quote}{value}{quote}{end}")
}

pub fn interpolation(random: &mut Random) -> Case {
    let mut value = String::new();
    for _ in 0..random.number(1..4) {
        value += &variable(random, 3);
        value += random.pick(&["", "", "a", " ", "-", ":", "}", "_", "\n", "\\", "é"]);
    }
    let value = serde_json::to_string(&value).unwrap();
    let fields = match random.number(0..4) {
        0 => format!("command: [{value}]"),
        1 => format!("labels: {{$A: {value}}}"),
        _ => format!("environment: {{P: {value}}}"),
    };
    Case { env: "A=a\nB=\nC='$A ${'\n".into(), ..Case::service(&fields) }
}

/// A variable in any form, sometimes an invalid one.
fn variable(random: &mut Random, depth: usize) -> String {
    let name = random.pick(&["A", "A", "B", "C", ID, ID]);
    match random.number(0..30) {
        0..5 => format!("${name}"),
        5..9 => format!("${{{name}}}"),
        9..13 => {
            random.pick(&["$$", "$$A", "$${A}", "$$$A", "$", "$1", "$ ", "$(a)", "$-", "$ä"]).into()
        }
        13 => random
            .pick(&[
                "${", "${-}", "${1}", "${ A}", "${A }", "${A:}", "${A:=a}", "${A/a}", "${#A}",
                "${A:-",
            ])
            .into(),
        _ => {
            let operator =
                random.pick(&[":-", ":-", ":-", "-", "-", ":+", ":+", "+", "+", ":?", "?"]);
            let mut operand =
                random.text(0..3, &["x", " ", "-", ":-", "+", "?", ":", "{a}", "$$", "/", "#"]);
            if depth > 0 && random.one_in(3) {
                operand += &variable(random, depth - 1);
            }
            format!("${{{name}{operator}{operand}}}")
        }
    }
}
