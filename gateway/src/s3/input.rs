//! The parts of a parsed request that [dispatching](super::dispatch) reads or changes.

use http::{Extensions, HeaderMap, HeaderName, Response, header};
use s3s::dto::{
    CompleteMultipartUploadInput, CopyObjectInput, CreateMultipartUploadInput, DeleteObjectsInput, PutObjectInput,
    RenameObjectInput, StreamingBlob, UploadPartCopyInput, UploadPartInput,
};

/// The system headers in which S3 accepts UTF-8, whereas s3s parses only ASCII.
pub const TEXT_HEADERS: [HeaderName; 4] =
    [header::CACHE_CONTROL, header::CONTENT_DISPOSITION, header::CONTENT_LANGUAGE, header::CONTENT_TYPE];

/// A request extension with what was taken out of a request so that s3s can parse it.
#[derive(Clone)]
pub struct Withheld {
    /// The values of [`TEXT_HEADERS`] that are not ASCII.
    pub texts: [Option<String>; 4],
}

pub enum RoutedInput<'a> {
    /// The version ID of an operation on one version.
    Version(&'a mut Option<String>),
    Put(&'a mut PutObjectInput),
    Copy(&'a mut CopyObjectInput),
    Rename(&'a mut RenameObjectInput),
    DeleteMany(&'a mut DeleteObjectsInput),
    CreateUpload(&'a mut CreateMultipartUploadInput),
    Part(&'a mut UploadPartInput),
    CopyPart(&'a mut UploadPartCopyInput),
    Complete(&'a mut CompleteMultipartUploadInput),
    Other,
}

pub struct RoutedRequest<'a> {
    pub input: RoutedInput<'a>,
    pub headers: &'a mut HeaderMap,
}

/// The body that s3s passes on. It is a placeholder if the request has a [`HeldPayload`](crate::call::HeldPayload).
#[derive(Default)]
pub struct ClientBody {
    pub body: Option<StreamingBlob>,
    /// The declared length in bytes.
    pub len: Option<i64>,
}

/// A response extension with the rest of a [`ClientBody`] that is handed back.
#[derive(Clone)]
struct BodyFraming(Option<i64>);

impl ClientBody {
    /// Wraps the body in a response for the server.
    pub fn handed_back(self) -> Response<s3s::Body> {
        let mut response = Response::new(self.body.map(s3s::Body::from).unwrap_or_default());
        response.extensions_mut().insert(BodyFraming(self.len));
        response
    }

    /// The inverse of [`handed_back`](Self::handed_back).
    pub fn of(mut response: Response<s3s::Body>) -> Self {
        let BodyFraming(len) = response.extensions_mut().remove().unwrap_or(BodyFraming(None));
        Self { body: Some(response.into_body().into()), len }
    }
}

impl<'a> RoutedRequest<'a> {
    /// Also puts back whatever was [`Withheld`].
    pub fn new(mut input: RoutedInput<'a>, headers: &'a mut HeaderMap, extensions: &Extensions) -> Self {
        macro_rules! fields {
            ($input:ident) => {
                Some([
                    &mut $input.cache_control,
                    &mut $input.content_disposition,
                    &mut $input.content_language,
                    &mut $input.content_type,
                ])
            };
        }
        let fields = match &mut input {
            RoutedInput::Put(input) => fields!(input),
            RoutedInput::Copy(input) => fields!(input),
            RoutedInput::CreateUpload(input) => fields!(input),
            _ => None,
        };
        if let Some(fields) = fields
            && let Some(withheld) = extensions.get::<Withheld>()
        {
            for (field, text) in fields.into_iter().zip(&withheld.texts).filter(|(_, text)| text.is_some()) {
                field.clone_from(text);
            }
        }
        Self { input, headers }
    }

    pub fn version(&mut self) -> Option<&mut String> {
        match &mut self.input {
            RoutedInput::Version(id) => id.as_mut(),
            _ => None,
        }
    }

    pub fn take_body(&mut self) -> ClientBody {
        let (body, len) = match &mut self.input {
            RoutedInput::Put(put) => (put.body.take(), put.content_length),
            RoutedInput::Part(part) => (part.body.take(), part.content_length),
            _ => (None, None),
        };
        ClientBody { body, len }
    }
}
