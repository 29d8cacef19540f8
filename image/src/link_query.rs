//! The parameters that a download link may sign. Pure.
//!
//! A parameter without effect is refused, because a link to a thumbnail would lead to the original.

use dulse_shared::{
    form::excerpt,
    wire::{Problem, QueryFlag},
};

use crate::transform::{Transform, invalid, is_parameter};

/// The maximum length of the encoded parameters, which are part of the link's URL.
const MAX_QUERY_BYTES: usize = 1024;
const DISPOSITION: &str = "response-content-disposition";

/// Whether a link may sign a parameter of this name.
pub fn is_link_parameter(name: &str) -> bool {
    is_parameter(name) || ["dl", DISPOSITION].iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Checks a link's parameters, and returns them as a query that is safe in a URL.
pub fn link_query<N: AsRef<str>, V: AsRef<str>>(
    parameters: impl IntoIterator<Item = (N, V)>,
) -> Result<String, Problem> {
    let lower_case = |(name, value): (N, V)| (name.as_ref().to_ascii_lowercase(), value);
    let parameters = Vec::from_iter(parameters.into_iter().map(lower_case));
    let pairs = parameters.iter().map(|(name, value)| (name, value.as_ref()));
    let query =
        form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs.clone()).finish();
    if query.len() > MAX_QUERY_BYTES {
        return Err(invalid(format!(
            "a download link has at most {MAX_QUERY_BYTES} bytes of parameters"
        )));
    }
    let transform = Transform::parse(&query)?;
    for (number, (name, value)) in pairs.enumerate() {
        let flaw = if !is_link_parameter(name) {
            "is unknown: use the image parameters, dl and response-content-disposition"
        } else if parameters[..number].iter().any(|(earlier, _)| earlier == name) {
            "is repeated"
        } else if value.is_empty() || !has_effect(name, value, transform) {
            "would have no effect: correct its value, or omit it"
        } else {
            continue;
        };
        let name = excerpt(name.as_bytes());
        return Err(invalid(format!("the parameter {name:?} of the download link {flaw}")));
    }
    Ok(query)
}

fn has_effect(name: &str, value: &str, transform: Option<Transform>) -> bool {
    match (name, transform) {
        ("dl", _) => matches!(value.parse(), Ok(QueryFlag(true))),
        (DISPOSITION, _) => !value.contains(char::is_control),
        (_, None) => false,
        ("width", Some(transform)) => transform.bounds().width > 0,
        ("height", Some(transform)) => transform.bounds().height > 0,
        ("mode", Some(transform)) => transform.bounds().width > 0 || transform.bounds().height > 0,
        ("format" | "quality", Some(_)) => true,
        (_, Some(transform)) => transform.has_crop(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_parameters_with_an_effect_are_signed() {
        let check = |query: &str| link_query(form_urlencoded::parse(query.as_bytes()));
        for query in
            ["", "width=400&mode=fit", "crop_x1=0&crop_x2=5&crop_y2=5", "dl=true", "format=webp"]
        {
            assert_eq!(check(query).unwrap(), query);
        }
        assert_eq!(
            check("Response-Content-Disposition=a #b").unwrap(),
            format!("{DISPOSITION}=a+%23b")
        );
        for query in [
            "widht=400",
            "width=",
            "width=0",
            "width=0&height=5",
            "width=0&width=5",
            "mode=fit",
            "mode=fit&quality=5",
            "crop_x1=0&width=5",
            "dl=false",
            "cm=false",
            "response-content-type=text/html",
            "response-content-disposition=a%0Ab",
        ] {
            assert!(check(query).is_err(), "{query}");
        }
    }
}
