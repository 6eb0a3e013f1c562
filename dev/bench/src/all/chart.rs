//! A bar for each comparison with a peer: how many times better Skep is, on a logarithmic axis.

use super::comparison::Comparison;

const WIDTH: f64 = 760.0;
const ROW_HEIGHT: f64 = 24.0;
const TOP: f64 = 36.0;
const BOTTOM: f64 = 44.0;
/// Where the ratio 1 is, and the distance to ten times that.
const ORIGIN: f64 = 330.0;
const DECADE: f64 = 150.0;
const MARKS: [f64; 6] = [1.0, 3.0, 10.0, 30.0, 100.0, 300.0];

/// An SVG document.
pub fn svg(comparisons: &[Comparison]) -> String {
    let bars: Vec<_> = comparisons
        .iter()
        .filter_map(|one| Some((one.row.work, one.peer?.0, one.ratio()?)))
        .collect();
    let bottom = TOP + ROW_HEIGHT * bars.len() as f64;
    let (height, x_of) = (bottom + BOTTOM, |ratio: f64| ORIGIN + DECADE * ratio.log10());
    let text = |x: f64, y: f64, anchor: &str, text: &str| {
        format!(r#"<text x="{x:.0}" y="{y:.0}" text-anchor="{anchor}">{text}</text>"#)
    };

    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" font-family="sans-serif" font-size="12">"#
        ),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
        text(WIDTH / 2.0, 20.0, "middle", "Skep beside Docker Swarm and Nomad: ratios of medians"),
        text(x_of(MARKS[2]), height - 8.0, "middle", "times better than the peer (logarithmic)"),
    ];

    for mark in MARKS {
        let x = x_of(mark);
        lines.push(format!(
            r##"<line x1="{x:.0}" y1="{TOP}" x2="{x:.0}" y2="{bottom}" stroke="#ccc"/>"##
        ));
        lines.push(text(x, bottom + 16.0, "middle", &mark.to_string()));
    }

    for (number, (work, peer, ratio)) in bars.into_iter().enumerate() {
        let (y, end) = (TOP + ROW_HEIGHT * number as f64, x_of(ratio));
        let (left, width) = (end.min(ORIGIN), (end - ORIGIN).abs());
        let colour = if peer == "Docker" { "#0072b2" } else { "#009e73" };
        lines.push(text(ORIGIN - 20.0, y + 16.0, "end", &format!("{work} ({peer})")));
        lines.push(format!(
            r#"<rect x="{left:.0}" y="{}" width="{width:.0}" height="16" fill="{colour}"/>"#,
            y + 4.0
        ));
        lines.push(text(left + width + 5.0, y + 16.0, "start", &format!("{ratio:.1}")));
    }

    lines.join("\n") + "\n</svg>\n"
}
