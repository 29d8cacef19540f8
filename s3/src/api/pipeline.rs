//! The one path of every S3 request: route, authenticate, normalize, validate, authorize, read, dispatch.

use std::sync::Arc;

use axum::{body::Body, response::Response};
use dulse_shared::{memory::Pool, net::tasks::Tasks};
use futures_util::{StreamExt, TryStreamExt};
use s3s::{S3Result, s3_error};

use super::{
    access, accounts, bucket_access,
    context::{Context, Grounds},
    dispatch::Dispatcher,
    errors::ErrorElements,
    listen::listen,
    notifications,
    post::Success,
    quota, read, replication,
    request::{
        body::{RequestBody, in_time},
        budget::Budget,
        form::{Form, is_form},
        head::Head,
        members,
        origin::Origin,
        payload::{Content, Data},
        post_policy,
        routes::{BodyKind, Operation},
        spooling::{self, DiskBudget},
    },
    response::{access_log::Entry, keep_alive},
    signing::{
        authenticate::{Authenticated, authenticate, authenticate_form},
        sigv4::ChunkVerifier,
    },
    xml_body,
};
use crate::{
    auth::policy::document::MAX_POLICY_BYTES, data::spool::Spool, error::Error, gateway::Gateway,
};

/// The longest POST upload that is buffered in memory. A longer one is spooled.
fn max_buffered_form_bytes() -> u64 {
    Pool::S3Forms.bytes() / 8
}

pub(super) struct Pipeline {
    pub(super) gateway: Gateway,
    tasks: Tasks,
    dispatcher: Dispatcher,
    forms: Budget,
    documents: Budget,
    spools: DiskBudget,
}

impl Pipeline {
    pub(super) fn new(gateway: Gateway, tasks: Tasks) -> Self {
        let forms = Budget::new(Pool::S3Forms.bytes(), max_buffered_form_bytes());
        let documents = Budget::new(Pool::S3Documents.bytes(), xml_body::MAX_XML_BYTES);
        let spools = DiskBudget::default();
        Self { dispatcher: Dispatcher::new(), gateway, tasks, forms, documents, spools }
    }

    pub(super) async fn serve(
        &self,
        head: Head,
        body: &RequestBody,
        entry: &mut Entry,
    ) -> S3Result<Response> {
        if is_form(&head) {
            entry.operation = "PostObject";
            return Box::pin(self.serve_form(head, body, entry)).await;
        }
        if accounts::is_call(&head) {
            let origin = self.origin(entry);
            return Box::pin(accounts::serve(&self.gateway, head, body, origin, entry)).await;
        }
        let operation = Operation::of(&head)?;
        entry.operation = operation.name;
        let mut caller = authenticate(&self.gateway, &head, Some(operation)).await?;
        let verifier = caller.chunks.take();
        let context = self.admit(head, operation, caller, entry).await?;
        if matches!(operation.name, "GetObject" | "HeadObject") {
            return read::respond(&context).await;
        }
        // Boxed, or the future of every GET would be as large.
        Box::pin(self.execute(context, body.clone(), verifier)).await
    }

    async fn serve_form(
        &self,
        post: Head,
        body: &RequestBody,
        entry: &mut Entry,
    ) -> S3Result<Response> {
        let form =
            in_time(Form::read(post.header("content-type").unwrap_or_default(), body)).await?;
        let put = form.to_put(&post)?;
        entry.key.clone_from(&put.key);
        let caller = authenticate_form(&self.gateway, &form).await?;
        let sizes = post_policy::check(&form, &put.bucket, self.gateway.store().clock.wall_secs())?;
        let (success, operation) = (Success::of(&form, &put, entry.is_tls)?, Operation::of(&put)?);
        let context = self.admit(put, operation, caller, entry).await?;

        let (min_bytes, max_bytes) = sizes.into_inner();
        let size = body.length.unwrap_or(max_bytes).min(max_bytes);
        let (file, len, _charge) = if size <= max_buffered_form_bytes() {
            let reading = form.read_file(body, max_bytes);
            let (file, charge) = self.forms.buffer(&context.principal, body, size, reading).await?;
            let len = file.len() as u64;
            (Body::from(file), len, Some(charge))
        } else {
            let failing = body.clone();
            let chunks =
                form.file_chunks(body, max_bytes).map_err(move |error| failing.fail(error));
            let (file, len) = self.spool(&context, chunks.boxed(), body.clone()).await?;
            (Body::from_stream(file), len, None)
        };
        if len < min_bytes {
            return Err(s3_error!(
                EntityTooSmall,
                "the POST policy requires a file of at least {min_bytes} bytes"
            )
            .with_element("ProposedSize", len)
            .with_element("MinSizeAllowed", min_bytes));
        }
        let mut file = RequestBody::new(file);
        file.length = Some(len);
        success.respond(self.execute(context, file, None).await?)
    }

    /// Receives `data`, which is the content of `body`, and returns it again with its size.
    async fn spool(
        &self,
        context: &Context,
        data: Data,
        body: RequestBody,
    ) -> S3Result<(Data, u64)> {
        let spool = Spool::new(self.gateway.local_volumes.as_deref());
        let charge = self.spools.open(&context.principal);
        spooling::receive(data, body, spool, charge, |size| quota::check_part(context, size)).await
    }

    fn origin(&self, entry: &Entry) -> Origin {
        let now_secs = self.gateway.store().clock.wall_secs();
        Origin { remote: entry.remote, is_tls: entry.is_tls, now_secs, signing: None }
    }

    async fn admit(
        &self,
        mut head: Head,
        operation: &'static Operation,
        Authenticated { principal, signing, .. }: Authenticated,
        entry: &mut Entry,
    ) -> S3Result<Context> {
        entry.set_caller(&principal);
        head.normalize()?;
        // An unknown subresource is not a call of the plain verb, in logs and metrics either.
        members::check_parameters(&head, operation, entry.principal.is_none())
            .inspect_err(|_| entry.operation = "Unknown")?;
        members::check_headers(&head, operation)?;
        let mut context = Context {
            gateway: self.gateway.clone(),
            requester: notifications::requester(&head, entry),
            head,
            operation,
            principal,
            origin: Origin { signing, ..self.origin(entry) },
            grounds: Grounds::default(),
            document: None,
            payload: None.into(),
            additions: Arc::default(),
        };
        if !operation.is_authorized_with_body() {
            authorize(&mut context).await?;
        }
        Ok(context)
    }

    async fn execute(
        &self,
        mut context: Context,
        body: RequestBody,
        verifier: Option<ChunkVerifier>,
    ) -> S3Result<Response> {
        let Context { head, operation, .. } = &context;
        if operation.name == "ListenBucketNotification" {
            return Box::pin(listen(context, self.gateway.clone(), &self.tasks)).await;
        }
        if head.method.is_safe() {
            return self.dispatcher.call(context).await;
        }
        let content = Content::new(head, operation, body.clone(), verifier)?;
        match operation.body {
            BodyKind::Data => {
                let measure = |data| self.spool(&context, data, body);
                context.payload = Some(content.into_payload(measure).await?).into();
                self.dispatcher.call(context).await
            }
            BodyKind::Xml | BodyKind::XmlTree => {
                let size = xml_body::expected_size(&content)?;
                let reading = xml_body::read(content, size);
                let (document, _charge) =
                    self.documents.buffer(&context.principal, &body, size, reading).await?;
                context.document = document;
                if context.operation.is_authorized_with_body() {
                    authorize(&mut context).await?;
                }
                self.dispatcher.call(context).await
            }
            BodyKind::Policy => {
                let text =
                    in_time(content.read(MAX_POLICY_BYTES as u64)).await?.ok_or_else(|| {
                        Error::MalformedPolicy(format!(
                            "it exceeds the limit of {MAX_POLICY_BYTES} bytes"
                        ))
                    })?;
                Box::pin(bucket_access::put_policy(&context, text)).await
            }
            BodyKind::None | BodyKind::Copied => {
                if !in_time(content.ends_at_once()).await? {
                    return Err(s3_error!(
                        UnexpectedContent,
                        "{} takes no request body",
                        operation.name
                    ));
                }
                let (dispatcher, additions) = (self.dispatcher.clone(), context.additions.clone());
                let silence = keep_alive::silence_for(head);
                let work = Box::pin(async move { dispatcher.call(context).await });
                keep_alive::respond(work, silence, &additions, &self.tasks).await
            }
        }
    }
}

async fn authorize(context: &mut Context) -> S3Result<()> {
    access::check(context).await?;
    replication::refuse_loop(context)?;
    context.confine_to_bucket();
    Ok(())
}
