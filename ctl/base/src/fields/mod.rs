//! Fields of JSON objects by their paths, and templates that are filled in with them.

mod error;
mod parse;
mod template;
mod value;

pub use error::FieldsError;
pub use template::Template;
pub use value::{look_up, plain};

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn render(template: &str) -> Result<String, FieldsError> {
        let node = json!({"ID": "n1", "Self": true, "Spec": {"Role": "manager", "Labels": {}}});
        Template::parse(template)?.render(&node)
    }

    #[test]
    fn fields_are_filled_in_by_path() {
        let table = [
            ("{{.ID}}", "n1"),
            ("{{ .ID }}/{{.Spec.Role}}", "n1/manager"),
            ("{{.id}}\\t{{.self}}", "n1\ttrue"),
            ("{{json .Spec}}", r#"{"Role":"manager","Labels":{}}"#),
            ("{{.Spec.Nothing.Deeper}}.", "."),
            ("no field at all", "no field at all"),
        ];
        for (template, expected) in table {
            assert_eq!(render(template).as_deref(), Ok(expected), "{template}");
        }
    }

    #[test]
    fn what_is_no_template_is_refused() {
        assert_eq!(render("{{.ID"), Err(FieldsError::Unclosed));
        assert_eq!(render("{{range .}}"), Err(FieldsError::Unbalanced));
        assert_eq!(render("{{..}}"), Err(FieldsError::NoField("..".into())));
        assert!(matches!(render("{{.Name}}"), Err(FieldsError::Unknown { .. })));
    }
}
