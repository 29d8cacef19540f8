//! The bucket tag that enables thumbnails, and lists the sizes and qualities that clients may ask
//! for. Pure.

use std::str::FromStr;

use dulse_image::{DEFAULT_QUALITY, Size, Transform};
use dulse_s3_store::{
    error::{Error, Result},
    metadata::{rows::Bucket, xml::Element},
};

/// The key of the tag.
pub const KEY: &str = "dulse:thumbnails";
/// The name under which a bucket stores its tags.
pub(in crate::api) const TAGGING_ROOT: &str = "Tagging";

/// The tag's value, such as `400x0 200x200 q60`.
pub struct AllowedThumbnails {
    boxes: Vec<Size>,
    qualities: Vec<u8>,
}

impl FromStr for AllowedThumbnails {
    type Err = String;

    fn from_str(value: &str) -> Result<Self, String> {
        let refusal = |cause: String| {
            format!(
                "{cause}: list sizes as WIDTHxHEIGHT and qualities from q1 to q100, separated by spaces, \
                 as in \"400x0 200x200 q60\""
            )
        };
        let mut allowed = Self { boxes: Vec::new(), qualities: vec![DEFAULT_QUALITY] };
        for word in value.split_whitespace() {
            let quality = word.strip_prefix('q').and_then(|number| number.parse().ok());
            match (quality, parse_box(word)) {
                (Some(quality @ 1..=100), _) => allowed.qualities.push(quality),
                (_, Some(size)) => allowed.boxes.push(size),
                _ => return Err(refusal(format!("{word:?} is neither a size nor a quality"))),
            }
        }
        if allowed.boxes.is_empty() {
            return Err(refusal("it has no size".to_owned()));
        }
        Ok(allowed)
    }
}

impl AllowedThumbnails {
    /// Says why the tag does not allow `transform`.
    pub(in crate::api) fn check(&self, transform: Transform) -> Result<(), String> {
        let size = transform.bounds();
        let quality = transform.quality();
        if transform.has_crop() {
            Err("the crop parameters are not available through S3".to_owned())
        } else if !self.boxes.contains(&size) {
            Err(format!("the bucket's tag {KEY} does not list the size {size}"))
        } else if !self.qualities.contains(&quality) {
            Err(format!("the bucket's tag {KEY} does not list the quality q{quality}"))
        } else {
            Ok(())
        }
    }
}

fn parse_box(word: &str) -> Option<Size> {
    let (width, height) = word.split_once('x')?;
    Some(Size { width: width.parse().ok()?, height: height.parse().ok()? })
}

/// The bucket's tags, as the document that PutBucketTagging takes.
fn tagging_of(bucket: &Bucket) -> Result<Option<Element>> {
    let xml = bucket.settings.get(TAGGING_ROOT);
    xml.map(|xml| Element::parse(xml.as_bytes()).map_err(Error::Corrupt)).transpose()
}

/// The value of the bucket's tag. One that an earlier release has stored may be malformed.
pub fn value_of(bucket: &Bucket) -> Result<Option<String>> {
    let Some(tagging) = tagging_of(bucket)? else { return Ok(None) };
    let tags = tagging.tag_set().map_err(Error::Corrupt)?;
    Ok(tags.into_iter().find(|(key, _)| *key == KEY).map(|(_, value)| value.to_owned()))
}

/// The bucket's tags after this one is set to `value`, or removed if that is empty. `None` if no
/// tag is left.
pub fn tagging_with(bucket: &Bucket, value: &str) -> Result<Option<Element>> {
    let stored = tagging_of(bucket)?;
    let tags = stored.as_ref().map(Element::tag_set).transpose().map_err(Error::Corrupt)?;
    let mut tags = tags.unwrap_or_default();
    tags.retain(|(key, _)| *key != KEY);
    tags.extend((!value.is_empty()).then_some((KEY, value)));
    let element = |(key, value): &(&str, &str)| {
        Element::parent("Tag", [Element::leaf("Key", key), Element::leaf("Value", value)])
    };
    let set = Element::parent("TagSet", tags.iter().map(element));
    Ok((!tags.is_empty()).then(|| Element::parent(TAGGING_ROOT, [set])))
}
